/** The order between the logs of a shared journal, on which splitting a group relies. */
import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { test } from 'vitest'
import {
  type LogOp,
  type LogStore,
  listSharedLogs,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
} from '../../../src/api/holdfast.ts'
import type { SimulatedDisk } from '../../../src/disk/index.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const step = fc.record({
  name: fc.constantFrom('a', 'b', 'c'),
  call: fc.constantFrom('stage', 'stage', 'stage', 'write', 'write', 'writeSync', 'remove', 'wait'),
  // Large values have files of their own, and large entries start segments.
  entryBytes: fc.constantFrom(10, 700, 20_000),
  valueBytes: fc.constantFrom(10, 10, 5000),
})

const summarize = (logs: Iterable<LogStore>): string =>
  Array.from(
    logs,
    (log) => `${log.id} ${log.nextIndex} ${log.get(log.firstIndex)?.[0]} ${log.getMeta('value')?.[0]}`,
  )
    .sort()
    .join()

test('a crash keeps a prefix of the commits of all logs', async () => {
  const history = fc.noBias(fc.array(step, { maxLength: 30, size: 'max' }))
  const property = fc.property(fc.nat(), history, async (seed, steps) => {
    const fileSystem = modelDisk({ seed, delayTicks: seed % 3 })
    const journal = SharedJournal.open('/journal', { fileSystem, create: true, segmentBytes: 32_768 })
    const logs = new Map<string, LogStore>()
    /** The state of all logs after each commit. */
    const prefixes = ['']
    const committed = (): number => prefixes.push(summarize(logs.values())) - 1
    let acknowledged = 0
    const crashes: (readonly [SimulatedDisk, acknowledged: number])[] = []
    const crash = () => void crashes.push([fileSystem.crash(), acknowledged])
    fileSystem.onCall = ({ syscall }) => (syscall === 'write' || syscall === 'fsync' ? crash() : undefined)

    const writes: Promise<void>[] = []
    for (const [at, { name, call, entryBytes, valueBytes }] of steps.entries()) {
      const log = logs.get(name)
      const ops: LogOp[] = [
        { kind: 'trim', upTo: log?.nextIndex ?? 0 },
        { kind: 'append', entries: [Buffer.alloc(entryBytes, at)] },
        { kind: 'setMeta', key: 'value', value: Buffer.alloc(valueBytes, at) },
      ]
      if (call === 'wait') await setImmediate()
      else if (log === undefined) {
        logs.set(name, openSharedLog(journal, name, { create: true }))
        acknowledged = committed()
      } else if (call === 'remove') {
        log.abort()
        logs.delete(name)
        removeSharedLog(journal, name)
        acknowledged = committed()
      } else {
        const [written, count] = [log[call](ops), committed()]
        const acknowledge = () => {
          acknowledged = Math.max(acknowledged, count)
        }
        if (call === 'writeSync') acknowledge()
        if (written) writes.push(written.then(acknowledge))
      }
      crash()
    }
    await Promise.all(writes)
    journal.close()

    for (const [disk, minCommits] of crashes) {
      const recovered = SharedJournal.open('/journal', { fileSystem: disk })
      const found = summarize(listSharedLogs(recovered).map((name) => openSharedLog(recovered, name)))
      assert(
        prefixes.includes(found, minCommits),
        `${found} is no prefix with at least ${minCommits} commits`,
      )
      recovered.abort()
    }
  })
  await fc.assert(property, propertyParameters(6))
})
