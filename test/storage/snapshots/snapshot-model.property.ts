/** Model-based test that compares the snapshot store with a plain list under random operations. */

import assert from 'node:assert/strict'
import { mkdtempSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { SnapshotStore, type SnapshotWriter } from '../../../src/storage/snapshots/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { removeDirectory } from '../../support/temporary-directory.ts'
import { readAll } from './fixtures.ts'

interface ModelSnapshot {
  readonly id: string
  readonly index: number
  readonly term: number
  /** Creation sequence number. */
  readonly order: number
  readonly data: Buffer
}

type Step =
  | { readonly kind: 'begin'; readonly index: number; readonly term: number; readonly bytes: number }
  | { readonly kind: 'finish' | 'abort' | 'remove'; readonly nth: number }
  | { readonly kind: 'failToFinish'; readonly nth: number; readonly site: string; readonly errno: string }
  | { readonly kind: 'retain'; readonly count: number }
  | { readonly kind: 'crash' | 'close' }

const nth = fc.nat({ max: 5 })
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constant('begin' as const),
      index: fc.nat({ max: 4 }),
      term: fc.nat({ max: 2 }),
      bytes: fc.oneof(fc.nat({ max: 100 }), fc.nat({ max: 600_000 })),
    }),
  },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('finish' as const), nth }) },
  fc.record({ kind: fc.constantFrom('abort' as const, 'remove' as const), nth }),
  fc.record({
    kind: fc.constant('failToFinish' as const),
    nth,
    site: fc.constantFrom('before_sync', 'before_publish', 'after_publish'),
    errno: fc.constantFrom('EIO', 'ENOSPC'),
  }),
  fc.record({
    kind: fc.constant('retain' as const),
    count: fc.integer({ min: 1, max: 4 }),
  }),
  fc.record({ kind: fc.constantFrom('crash' as const, 'close' as const) }),
)

/** Applies each step to both a real store and the model. */
class Harness {
  readonly #directory: string
  readonly #failpoints = new FailpointRegistry({ seed: 1 })
  #store: SnapshotStore
  #started: { readonly writer: SnapshotWriter; readonly snapshot: ModelSnapshot }[] = []
  #published: ModelSnapshot[] = []
  #order = 0

  constructor(directory: string) {
    this.#directory = directory
    this.#store = SnapshotStore.open(directory, { failpoints: this.#failpoints })
  }

  async perform(step: Step): Promise<void> {
    switch (step.kind) {
      case 'begin':
        return this.#begin(step)
      case 'finish':
        return this.#withStarted(step.nth, async ({ writer, snapshot }) => {
          assert.equal((await writer.finish()).id, snapshot.id)
          this.#published.push(snapshot)
        })
      case 'failToFinish':
        return this.#withStarted(step.nth, async ({ writer }) => {
          using _armed = this.#failpoints.arm(`snapshot.finish.${step.site}`, `return(${step.errno})`)
          await assert.rejects(writer.finish(), { name: 'WriteFailedError' })
        })
      case 'abort':
        return this.#withStarted(step.nth, ({ writer }) => writer.abort())
      case 'remove': {
        const [chosen] = this.#published.slice(step.nth % Math.max(1, this.#published.length))
        if (chosen === undefined) return
        await this.#store.remove(chosen.id)
        this.#published = this.#published.filter((each) => each !== chosen)
        return
      }
      case 'retain': {
        const newest = this.#sorted().slice(0, step.count)
        assert.equal(await this.#store.retain(step.count), this.#published.length - newest.length)
        this.#published = newest
        return
      }
      case 'crash':
      case 'close':
        if (step.kind === 'close') this.#store.close()
        // Windows cannot delete the files of a writer that is still running, as it never is after a real crash.
        if (process.platform === 'win32') for (const { writer } of this.#started) await writer.abort()
        this.#started = []
        this.#store = SnapshotStore.open(this.#directory, { failpoints: this.#failpoints })
        return
      default:
        step satisfies never
    }
  }

  /** Compares the model with `list()` and with the directory, because `list()` can hide leftover files. */
  check(): void {
    const expected = this.#sorted()
    assert.deepStrictEqual(
      this.#store.list().map(({ id, index, term, bytes }) => ({ id, index, term, bytes })),
      expected.map(({ id, index, term, data }) => ({ id, index, term, bytes: data.length })),
    )
    const names = [
      ...expected.map(({ id }) => id),
      ...this.#started.map(({ snapshot }) => `${snapshot.id}.staging`),
    ]
    assert.deepStrictEqual(readdirSync(this.#directory).sort(), names.sort())
    assert.deepStrictEqual(this.#store.unusable(), [])
  }

  async checkData(): Promise<void> {
    for (const { id, data } of this.#published)
      assert(compareBytes(await readAll(this.#store, id), data) === 0)
    assert.equal((await this.#store.latestUsable()).info?.id, this.#sorted()[0]?.id)
    this.#store.close()
  }

  #begin({ index, term, bytes }: { index: number; term: number; bytes: number }): void {
    const order = this.#order++
    const data = Buffer.alloc(bytes, order)
    const writer = this.#store.createWriter({ index, term })
    writer.write(data)
    this.#started.push({ writer, snapshot: { id: writer.id, index, term, order, data } })
  }

  async #withStarted(
    nth: number,
    perform: (started: { writer: SnapshotWriter; snapshot: ModelSnapshot }) => Promise<void>,
  ): Promise<void> {
    const [chosen] = this.#started.splice(nth % Math.max(1, this.#started.length), 1)
    if (chosen !== undefined) await perform(chosen)
  }

  #sorted(): ModelSnapshot[] {
    return this.#published.toSorted((a, b) => b.index - a.index || b.term - a.term || b.order - a.order)
  }
}

test('the store matches the model after any sequence of operations', async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 25 }), async (steps) => {
      const directory = mkdtempSync(join(tmpdir(), 'holdfast-test-'))
      try {
        const harness = new Harness(directory)
        for (const each of steps) {
          await harness.perform(each)
          harness.check()
        }
        await harness.checkData()
      } finally {
        removeDirectory(directory)
      }
    }),
    propertyParameters(30),
  )
})
