/** Restarts the programs of the embedding guides several times in one directory. */
import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { openLog } from '../../src/api/holdfast.ts'
import { lacksEngine, newProject, run, snippets } from '../support/document-examples.ts'
import { casesToRun } from '../support/repetitions.ts'

const rounds = 10

function diskUse(directory: string, fillsSegments: boolean): { files: number; bytes: number } {
  const paths = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  // Segments double in size up to 4 MiB, however short the log is. Their number is bounded through `files`.
  const measured = paths.filter((path) => !(fillsSegments && path.startsWith('segment-')))
  const sizes = measured.map((path) => lstatSync(join(directory, path)).size)
  return { files: paths.length, bytes: sizes.reduce((sum, size) => sum + size, 0) }
}

/** The preallocated segment hides the growth of a short log, so its entries are counted as well. */
function countEntries(directory: string): number {
  using log = openLog(directory)
  return log.nextIndex - log.firstIndex
}

const sum = (round: number): string => `${5 * round}\n`

const examples = [
  {
    name: 'the main loop of docs/raft.md',
    code: snippets('docs/raft.md')[0],
    store: 'raft-1',
    // The log keeps the entry between its two snapshots.
    maxEntries: 1,
    printed: (round: number) => `acknowledging entry ${round}\n${sum(round)}`,
  },
  {
    name: 'the Paxos cluster of cluster/docs/guide.md',
    code: snippets('cluster/docs/guide.md').find((code) => code.includes("protocol: 'paxos'")),
    store: 'counter-1',
    fillsSegments: true,
    // Without trimming, each round leaves at least one entry.
    maxEntries: 0.5 * rounds,
    printed: sum,
  },
  {
    name: 'the acceptor of docs/paxos.md',
    code: snippets('docs/paxos.md')[0],
    store: 'acceptor-1',
    maxEntries: 1,
    printed: sum,
  },
  {
    name: 'the Paxos storage of docs/paxos-storage.md',
    code: snippets('docs/paxos-storage.md')[0],
    store: 'paxos-1',
    maxEntries: 2,
    printed: sum,
  },
  {
    name: 'the snapshot in the log of docs/appendix/paxos.md',
    code: snippets('docs/appendix/paxos.md')[0],
    store: 'paxos-2',
    maxEntries: 0,
    printed: sum,
  },
]

test.for(casesToRun(examples, ({ name }) => name.includes('cluster')))(
  '$name restarts with bounded disk use',
  ({ code = '', store, printed, ...limits }, { skip }) => {
    skip(lacksEngine(code), 'requires Rust')
    const project = newProject()
    const directory = join(project, store)
    const uses = Array.from({ length: rounds }, (_, at) => {
      const { status, stdout, stderr } = run(code, project)
      expect({ status, stdout, stderr }).toEqual({ status: 0, stdout: printed(at + 1), stderr: '' })
      return diskUse(directory, limits.fillsSegments === true)
    })
    for (const measure of ['files', 'bytes'] as const) {
      const values = uses.map((use) => use[measure])
      const firstHalf = Math.max(...values.slice(0, rounds / 2))
      expect(Math.max(...values), measure).toBeLessThanOrEqual(1.25 * firstHalf)
    }
    expect(countEntries(directory)).toBeLessThanOrEqual(limits.maxEntries)
  },
)
