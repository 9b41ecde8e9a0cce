import type { Command, KeyValueStore } from '../../src/state/kv/index.ts'

/** Applies `commands` as the next batch. Unlike `execute`, it leaves the flush to the background. */
export function applyNext(
  store: Pick<KeyValueStore, 'applied' | 'applyBatch'>,
  commands: readonly Command[],
  { time = 0 } = {},
) {
  const { index, term, revision } = store.applied()
  const after = (count: number) => ({ index: index + 1, term, time, revision: revision + count })
  return store.applyBatch(
    commands.map((command, at) => ({ ...after(at + 1), command })),
    after(commands.length),
  )
}
