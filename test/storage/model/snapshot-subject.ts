/**
 * A model of the snapshot store: a list of snapshots, newest first. Every argument is overwritten after the
 * call, and every returned value after use.
 */
import assert from 'node:assert/strict'
import { buffer } from 'node:stream/consumers'
import type { Subject } from '../../../conformance/src/core/subject.ts'
import { identifyValue, valueName, valueToBytes } from '../../../conformance/src/core/values.ts'
import { Path } from '../../../src/base/files/index.ts'
import { parseSnapshotId, type SnapshotInfo, SnapshotStore } from '../../../src/storage/snapshots/index.ts'

interface Snapshot {
  readonly index: number
  readonly value: string
}

type Call =
  | ({ readonly kind: 'create' | 'abort' | 'remove' | 'readWhileRemoving' } & Snapshot)
  | { readonly kind: 'retain'; readonly count: number }
  | { readonly kind: 'latestUsable' }

/** Overwrites the bytes and fields of `value`, recursively. */
function overwrite(value: unknown): void {
  if (value instanceof Uint8Array) value.fill(0x3f)
  else if (typeof value === 'object' && value !== null)
    for (const [name, field] of Object.entries(value)) {
      overwrite(field)
      Reflect.set(value, name, typeof field === 'number' ? field + 1 : 'overwritten')
    }
}

/** Passes `value` to `use`, and then overwrites it. */
function lend<T, R>(value: T, use: (value: T) => R): R {
  try {
    return use(value)
  } finally {
    overwrite(value)
  }
}

const metaAt = (index: number) => ({
  index,
  term: 1,
  membership: Uint8Array.of(1, index),
  control: Uint8Array.of(2, index),
})

/** Checks the metadata, overwrites it, and returns the fields that identify the snapshot. */
function consume(info: SnapshotInfo): { id: string; index: number } {
  return lend(info, ({ id, index, term, membership, control }) => {
    assert.deepEqual({ index, term, membership, control }, metaAt(parseSnapshotId(id)?.index ?? -1))
    return { id, index }
  })
}

async function readAll(store: SnapshotStore, id: string): Promise<Uint8Array> {
  const reader = store.open(id)
  consume(reader.info)
  const chunks: Uint8Array[] = []
  for await (const chunk of reader) chunks.push(lend(chunk, (bytes) => Buffer.from(bytes)))
  consume(reader.info)
  return Buffer.concat(chunks)
}

export const snapshotSubject: Subject<readonly Snapshot[], Call> = {
  initial: [],
  next(snapshots, draw, number) {
    const kind = draw.weighted({
      create: 6,
      abort: 1,
      remove: 1,
      readWhileRemoving: 1,
      retain: 2,
      latestUsable: 1,
    })
    if (kind === 'retain') return { kind, count: draw.between(1, 3) }
    if (kind === 'latestUsable') return { kind }
    const existing = snapshots[draw.below(Math.max(1, snapshots.length))]
    if (existing && kind !== 'create' && kind !== 'abort') return { ...existing, kind }
    return { kind: kind === 'abort' ? kind : 'create', index: number, value: valueName(draw, number) }
  },
  apply(snapshots, call) {
    const result = (state: readonly Snapshot[], returned?: unknown) => ({
      state,
      result: { returned },
      isDurable: state.length !== snapshots.length,
    })
    switch (call.kind) {
      case 'create':
        return result([call, ...snapshots])
      case 'retain':
        return result(snapshots.slice(0, call.count), Math.max(0, snapshots.length - call.count))
      case 'latestUsable':
        return result(snapshots, snapshots[0]?.index)
      case 'abort':
        return result(snapshots)
      default:
        return result(
          snapshots.filter(({ index }) => index !== call.index),
          call.kind === 'remove' ? undefined : call.value,
        )
    }
  },
  // A failed call may have taken effect. `retain` removes the oldest snapshot first, and may stop at any.
  partialStates(snapshots, call) {
    if (call.kind !== 'retain') return [snapshots]
    const older = snapshots.slice(call.count)
    return [snapshots, ...older.map((_, at) => snapshots.slice(0, call.count + at))]
  },
  observe: (snapshots) =>
    Object.fromEntries(snapshots.map(({ index, value }) => [`snapshot ${index}`, value])),
  open(directory, failpoints, environment) {
    const options = { failpoints, fileSystem: environment?.fileSystem }
    const store = SnapshotStore.open(directory, options)
    Object.assign(options, { failpoints: undefined, fileSystem: undefined })
    let hasFailed = false
    return {
      perform: (call) =>
        perform(store, new Path(directory, environment?.fileSystem), call).catch((error) => {
          hasFailed = true
          throw error
        }),
      async observe() {
        // Snapshots become durable independently, but the oracle tracks one sequence of states. Reopening
        // after a failure resolves the ones in doubt.
        if (hasFailed) throw new Error('The store must be reopened')
        for (const { error } of store.unusable()) throw error
        const observed: Record<string, string> = {}
        for (const { id, index } of store.list().map(consume))
          observed[`snapshot ${index}`] = identifyValue(await readAll(store, id))
        return observed
      },
      close: () => store.close(),
      simulateCrash: () => store.close(),
    }
  },
}

async function perform(store: SnapshotStore, directory: Path, call: Call): Promise<unknown> {
  if (call.kind === 'retain') {
    const removed = await store.retain(call.count)
    // `retain` keeps extra snapshots if it cannot read one. The oracle accepts this error only after a fault.
    const names = directory.entries().map(({ name }) => name)
    // On Windows, the directory of a snapshot that was removed under a reader stays until the next removal.
    if (
      names.filter((name) => parseSnapshotId(name) && !names.includes(`${name}.removing`)).length > call.count
    )
      throw new Error('More snapshots remain than were requested')
    return removed
  }
  if (call.kind === 'latestUsable') {
    const { info, unusable } = await store.latestUsable()
    for (const { error } of unusable) throw error
    return info && consume(info).index
  }
  const bytes = valueToBytes(call.value)
  const half = bytes.length >> 1
  if (call.kind === 'create' || call.kind === 'abort') {
    const broken = new Error('The source has failed')
    const chunks = function* () {
      for (const part of [bytes.subarray(0, half), bytes.subarray(half)]) {
        const chunk = Buffer.from(part)
        yield chunk
        overwrite(chunk)
      }
      if (call.kind === 'abort') throw broken
    }
    await lend(metaAt(call.index), (meta) => store.write(meta, chunks())).then(consume, (error) => {
      if (error !== broken) throw error
    })
    return undefined
  }
  const id =
    store
      .list()
      .map(consume)
      .find(({ index }) => index === call.index)?.id ?? ''
  if (call.kind === 'remove') return await store.remove(id)
  const reader = store.open(id)
  await store.remove(id)
  return identifyValue(await buffer(reader))
}
