/** The shortest simulation of a correct engine, for tests that change one thing about it. */
import { type RaftEngineOptions, simulateEngine } from '../../src/simulation/index.ts'
import { type RaftMessage, smallRaft } from './small-raft.ts'

export type Options = RaftEngineOptions<RaftMessage, Uint8Array>

export const correct = smallRaft()
export const quick = { seed: 1, seeds: 1, nodes: 3, faults: [], shrink: false }
export const run = (options: Partial<Options>) => simulateEngine({ ...correct, ...quick, ...options })

/** Runs `work` in the first start of node 1. */
export function inNode(work: (context: Parameters<Options['start']>[0]) => unknown) {
  return run({
    start(context) {
      if (context.id === 1) void work(context)
      return correct.start(context)
    },
  })
}
