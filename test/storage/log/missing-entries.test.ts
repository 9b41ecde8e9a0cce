/** The iterators of a log. The named cases of the crash tests cover `read`. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { CompactedError, type LogEntry, UnavailableError } from '../../../src/api/holdfast.ts'
import { storedEntries } from '../../../src/storage/log/index.ts'
import { logBackends } from '../../support/log-backends.ts'
import { thrownBy } from '../../support/thrown-by.ts'

const indexesOf = (entries: Iterable<LogEntry>) => Array.from(entries, ({ index }) => index)

describe.for(Object.entries(logBackends))('%s with the entries 1, 2, 10 and 11', ([, open]) => {
  function openWithGap() {
    const { log, owner } = open()
    onTestFinished(() => owner[Symbol.dispose]())
    log.writeSync([
      { kind: 'append', entries: Array(3).fill(Buffer.of(1)) },
      { kind: 'trim', upTo: 1 },
      { kind: 'setCompactedIndex', index: 10 },
      { kind: 'append', entries: Array(2).fill(Buffer.of(1)) },
    ])
    return log
  }

  test('yields what exists without a start, and a whole range with one', () => {
    const log = openWithGap()
    expect(indexesOf(log.entries())).toEqual([1, 2, 10, 11])
    expect(indexesOf(log.entries(undefined, 11))).toEqual([1, 2, 10])
    expect([log.entries(1, 3), log.entries(10), log.entries(12)].map(indexesOf)).toEqual([
      [1, 2],
      [10, 11],
      [],
    ])
    expect(indexesOf(storedEntries(log, 2, 99))).toEqual([2, 10, 11])
  })

  test('throws for a missing entry, and says where the log continues', () => {
    const log = openWithGap()
    expect(thrownBy(() => [...log.entries(0)])).toMatchObject({ index: 0, firstIndex: 1 })
    expect(thrownBy(() => [...log.entries(1)])).toMatchObject({ index: 3, firstIndex: 10 })
    expect(() => [...log.entries(10, 13)]).toThrow(UnavailableError)
    expect(() => [...log.entries(13)]).toThrow(UnavailableError)
  })

  test('throws if a trim overtakes an iterator with a start', () => {
    const log = openWithGap()
    const [ranged, all] = [log.entries(1), log.entries()]
    expect([ranged.next().value?.index, all.next().value?.index]).toEqual([1, 1])
    log.defer([{ kind: 'trim', upTo: 12 }])
    expect(() => ranged.next()).toThrow(CompactedError)
    expect(all.next().done).toBe(true)
  })
})
