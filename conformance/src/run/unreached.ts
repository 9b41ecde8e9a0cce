/** Says what a passing run never saw the store do, because code that did not run has not been tested. */
import type { Adapter } from '../core/adapter.ts'
import { fileCounter } from '../faults/recording-coverage.ts'
import { type TestResult, verdictOf } from '../report/index.ts'
import { type FileOperation, fileOperations } from '../trace/syscall-replayer.ts'

const anyOf = new Intl.ListFormat('en', { type: 'disjunction' })

/**
 * Returns one line, or none if the run has reached every operation, has recorded no calls or has not passed.
 */
export function describeUnreached({ missingCalls = [] }: Adapter, results: readonly TestResult[]): string[] {
  const unreached = fileOperations.filter((operation) => {
    const counts = results.flatMap(({ counts }) => counts[fileCounter(operation)] ?? [])
    return counts.length > 0 && counts.every((count) => count === 0)
  })
  if (unreached.length === 0 || verdictOf(results) !== 'passed') return []
  const lacks = (...operations: FileOperation[]) => operations.some((name) => unreached.includes(name))
  const helpfulCalls = [
    ...(lacks('truncated') ? ['truncate'] : []),
    ...(lacks('renamed', 'deleted') ? ['trim', 'purge', 'delete'] : []),
  ].filter((call) => missingCalls.includes(call))
  // A compaction ends either by renaming the new file over the old one, or by deleting the old one.
  const hasCompacted = !unreached.includes('renamed') || !unreached.includes('deleted')
  const settings = [
    ...(lacks('created') ? ['start a new file at the segmentBytes that open receives'] : []),
    ...(hasCompacted ? [] : ['compact before it has written 1 MB']),
  ]
  const advice = [
    ...(settings.length > 0 ? [`let the adapter configure it to ${settings.join(' and to ')}`] : []),
    ...(helpfulCalls.length > 0 ? [`add ${anyOf.format(helpfulCalls)} to the adapter`] : []),
  ]
  return [
    `Between its first write and its close, the store never ${anyOf.format(unreached)} a file. ` +
      `If it has code for that, the code was not tested${advice.length > 0 ? ': ' : ''}${advice.join(', and ')}`,
  ]
}
