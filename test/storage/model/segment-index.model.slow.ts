/** The index in a seal is only a hint: whatever it says, no entry is lost, wrong or reported as corrupt. */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { Draw, seeded } from '../../../conformance/src/core/draw.ts'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  type FailureEvent,
  type LogStore,
  openLog,
  openSharedLog,
  SharedJournal,
} from '../../../src/api/holdfast.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { Path, readFileSync } from '../../../src/base/files/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { segmentName } from '../../../src/storage/journal/index.ts'
import { openCheckableLogView, openSharedJournalView } from '../../../src/storage/log/index.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { type LogKind, sealsOf, tamperWithSeals } from '../../support/seals.ts'

const directory = '/store'

/** The entries of one log from `first` on. Each is unique in its history. */
interface Content {
  first: number
  entries: Buffer[]
}

/** A single log, or three logs in a shared journal, of which the first is busy. */
class Store {
  readonly disk: SimulatedDisk
  readonly contents: Content[]
  readonly #logs: LogStore[]
  readonly #owner: { close(): void; abort(): void }
  readonly #failures: FailureEvent[] = []
  readonly #failpoints = new FailpointRegistry()
  #writing: LogStore | undefined
  static #values = 0

  constructor(kind: LogKind, disk: SimulatedDisk, contents?: readonly Content[]) {
    const observer = { onFailure: (event: FailureEvent) => void this.#failures.push(event) }
    const options = { fileSystem: disk, create: true, observer, failpoints: this.#failpoints }
    this.disk = disk
    if (kind === 'log') {
      const log = openLog(directory, { ...options, segmentBytes: 65_536 })
      this.#owner = log
      this.#logs = [log]
    } else {
      const journal = SharedJournal.open(directory, { ...options, segmentBytes: 16_384 })
      this.#owner = journal
      this.#logs = ['busy', 'quiet', 'other'].map((name) => openSharedLog(journal, name, { create: true }))
    }
    this.contents = this.#logs.map((_, at) => ({
      first: contents?.[at]?.first ?? 0,
      entries: [...(contents?.[at]?.entries ?? [])],
    }))
  }

  /** Replaces the last `replaced` entries of a log, and trims `trimmed`. */
  write(at: number, sizes: readonly number[], { replaced = 0, trimmed = 0 } = {}): void {
    const content = this.contents[at] as Content
    const entries = sizes.map((size) => Buffer.alloc(size, `<${Store.#values++}>`))
    const kept = content.entries.slice(0, Math.max(0, content.entries.length - replaced))
    const from = content.first + kept.length
    content.first += Math.min(trimmed, kept.length + entries.length)
    content.entries = [...kept, ...entries].slice(trimmed)
    this.#writing = this.#logs[at]
    this.#writing?.writeSync([
      { kind: 'replaceSuffix', from, entries },
      { kind: 'trim', upTo: content.first },
    ])
  }

  /** In a shared journal, the busy log trims what it writes, so that the entries of the others are rewritten. */
  work(draw: Draw, commits: number, trimsBusyLog = true): void {
    const isShared = this.#logs.length > 1
    for (let left = commits; left > 0; left--) {
      const at = draw.below(this.#logs.length)
      const isBusy = isShared && at === 0
      const sizes = draw.list(3, () =>
        draw.pick(isBusy ? [3000] : isShared ? [20, 20, 300] : [20, 3000, 20_000]),
      )
      const trimmed = isBusy ? (trimsBusyLog ? draw.pick([0, 0, 0, 1000]) : 0) : Number(draw.below(8) === 0)
      this.write(at, sizes, { replaced: draw.pick([0, 0, 0, 0, 0, 1, 2]), trimmed })
      if (draw.below(40) === 0) this.disk.advanceTime(5000)
    }
  }

  /** Makes the callback of `site` read the quiet logs, in the middle of another log's commit or of a rewrite. */
  readAt(site: string, skippedHits: number): void {
    let hits = 0
    this.#failpoints.arm(site, () => {
      if (hits++ < skippedHits) return
      for (const log of this.#logs.slice(1))
        if (log !== this.#writing) log.read(log.firstIndex, log.nextIndex)
    })
  }

  /** Reads backwards, so that each read needs a search. */
  check(): void {
    for (const [at, { first, entries }] of this.contents.entries()) {
      const log = this.#logs[at] as LogStore
      assert.deepEqual([log.firstIndex, log.nextIndex], [first, first + entries.length])
      for (const [position, entry] of [...entries.entries()].reverse())
        assert(
          compareBytes(entry, log.get(first + position) ?? Buffer.of()) === 0,
          `entry ${first + position} of log ${at}`,
        )
    }
  }

  async end(how: 'close' | 'abort'): Promise<void> {
    this.#failpoints.disarmAll()
    this.#owner[how]()
    // The failure of a rewrite is reported in a microtask.
    await Promise.resolve()
    assert.deepEqual(this.#failures, [])
  }
}

function wrongIndexesIn(kind: LogKind, disk: SimulatedDisk): readonly string[] {
  if (kind === 'log') {
    const { view, checkIndexes } = openCheckableLogView(new Path(directory, disk))
    using _ = view
    return checkIndexes()
  }
  const view = openSharedJournalView(new Path(directory, disk))
  view.close()
  return view.wrongIndexes
}

/** Builds a store in several lives, so that recovery has rebuilt the rows of some tails. */
async function build(kind: LogKind, draw: Draw): Promise<Store> {
  let store = new Store(kind, new SimulatedDisk())
  // Logs in step have records that differ only in their labels.
  for (let count = draw.pick([0, 20]); count > 0 && kind !== 'log'; count--)
    for (const at of [0, 1, 2]) store.write(at, at === 0 ? [1000] : [200, 200])
  // Without trims, all rewrites are left until the seals have been tampered with.
  const trimsBusyLog = draw.below(3) === 0
  for (let lives = draw.between(1, 3); ; lives--) {
    store.work(draw, draw.between(10, kind === 'log' ? 25 : 60), trimsBusyLog)
    await store.end(draw.pick(['close', 'abort']))
    if (lives === 1) return store
    store = new Store(kind, store.disk, store.contents)
  }
}

const seed = fc.noShrink(fc.noBias(fc.nat()))

test.for(['log', 'shared journal'] as const)('no index costs a %s an entry', async (kind) => {
  const unreached = new Set(['a wrong index'])
  const property = fc.property(seed, async (runSeed) => {
    const draw = new Draw(seeded(runSeed))
    const { disk, contents } = await build(kind, draw)
    assert.deepEqual(wrongIndexesIn(kind, disk), [])
    for (let round = 0; round < (kind === 'log' ? 20 : 40); round++) {
      const [copy, forged] = [disk.kill(), new Set<number>()]
      tamperWithSeals(new Path(directory, copy), kind, draw, forged)
      for (const description of wrongIndexesIn(kind, copy)) {
        assert([...forged].some((sequence) => description.includes(segmentName(sequence))))
        unreached.delete('a wrong index')
      }
      // A trim or a rewrite may meet the index before any read does.
      const store = new Store(kind, copy, contents)
      const site = draw.pick([
        undefined,
        undefined,
        'log.segment.next',
        'log.segment.remove',
        'log.commit.inside',
      ])
      if (site !== undefined) store.readAt(site, draw.below(4))
      store.work(draw, draw.pick(kind === 'log' ? [0, 3] : [0, 80, 80]))
      store.check()
      await store.end('close')
      const reopened = new Store(kind, copy, store.contents)
      reopened.check()
      await reopened.end('abort')
    }
  })
  await assertReaching(property, propertyParameters(kind === 'log' ? 6 : 10), () => [...unreached])
})

test('a rewrite loses nothing to a wrong index', async () => {
  const kind = 'shared journal'
  const property = fc.property(seed, async (runSeed) => {
    const draw = new Draw(seeded(runSeed))
    const built = new Store(kind, new SimulatedDisk())
    // Each segment has a few large records of one quiet log, so its rewrite takes several steps.
    for (let count = 0; count < 16; count++) {
      built.write(1, [300, ...draw.list(2, () => 300), 500])
      built.write(0, [draw.pick([5000, 7000])])
    }
    await built.end('close')
    for (let round = 0; round < 20; round++) {
      const copy = built.disk.kill()
      tamperWithSeals(new Path(directory, copy), kind, draw)
      const store = new Store(kind, copy, built.contents)
      if (draw.below(2) === 0) store.readAt('log.segment.next', draw.below(4))
      store.write(1, [], { trimmed: draw.below(3) })
      for (let count = 0; count < 40; count++) store.write(0, [draw.pick([500, 2000])], { trimmed: 1000 })
      store.check()
      await store.end('close')
      const reopened = new Store(kind, copy, store.contents)
      reopened.check()
      await reopened.end('abort')
    }
  })
  await fc.assert(property, propertyParameters(20))
})

test('an original is given up only for an intact copy', async () => {
  const unreached = new Set(['an original and its copy in sealed segments'])
  const kind = 'shared journal'
  const property = fc.property(seed, async (runSeed) => {
    const draw = new Draw(seeded(runSeed))
    const store = new Store(kind, new SimulatedDisk())
    for (let round = 0; round < 30; round++) {
      store.work(draw, 8)
      const files = sealsOf(new Path(directory, store.disk), kind).map(({ file, offset }) => ({
        path: file.absolute,
        bytes: readFileSync(file, 0, offset),
      }))
      const twice = store.contents
        .flatMap(({ entries }) => entries)
        .map((entry) =>
          files.flatMap(({ path, bytes }) =>
            bytes.includes(entry) ? { path, at: bytes.indexOf(entry) } : [],
          ),
        )
        .filter((places) => places.length > 1)
      for (const { path, at } of twice[draw.below(twice.length || 1)] ?? []) {
        unreached.clear()
        const copy = store.disk.kill()
        copy.flipBit(path, at)
        const reopened = new Store(kind, copy, store.contents)
        reopened.check()
        await reopened.end('abort')
      }
    }
    await store.end('abort')
  })
  await assertReaching(property, propertyParameters(4), () => [...unreached])
})
