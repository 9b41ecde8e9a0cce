import { BaseSequencer, type TestSpecification } from 'vitest/node'

/** The files that take several times as long as any other in their tier. */
const longest = [
  'test/simulation/simulate-engine.slow.ts',
  'test/storage/large/large.slow.ts',
  'cluster/test/simulation/random-faults.slow.ts',
  'test/storage/acceptor/acceptor.model.slow.ts',
  'conformance/test/run/built-in-stores.slow.ts',
  'conformance/test/faults/rare-steps.full.ts',
]

/**
 * Starts the longest files first. In a fresh clone, vitest orders files by size. These would then start last, and run
 * for minutes while the other workers are idle.
 */
export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const isLong = ({ moduleId }: TestSpecification) => longest.some((path) => moduleId.endsWith(path))
    return (await super.sort(files)).sort((a, b) => Number(isLong(b)) - Number(isLong(a)))
  }
}
