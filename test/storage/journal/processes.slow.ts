/** Tests that need a child process: system call traces, a full disk, and process or thread termination. */
import { type SpawnSyncReturns, spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { describe, expect, test } from 'vitest'
import { openLog } from '../../../src/storage/log/index.ts'
import { isStraceMissing, readCalls, strace } from '../../support/strace.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const program = fileURLToPath(new URL('children/owner.mjs', import.meta.url))

function run(scenario: string, directory: string, wrapper: readonly string[] = []): SpawnSyncReturns<string> {
  const [command = '', ...args] = [...wrapper, process.execPath, program, scenario, directory]
  return spawnSync(command, args, { encoding: 'utf8', timeout: 60_000, killSignal: 'SIGKILL' })
}

const parseOutput = ({ stdout }: SpawnSyncReturns<string>): unknown[] =>
  stdout.split('\n').flatMap((line) => (line === '' ? [] : [JSON.parse(line)]))

test.skipIf(isStraceMissing)(
  'a commit makes one write and no other blocking disk call (needs strace)',
  () => {
    const recording = join(temporaryDirectory(), 'calls')
    const blockingCalls =
      'write,pwrite64,writev,pwritev,pwritev2,fsync,fdatasync,msync,sync_file_range,fallocate,ftruncate'
    const { status } = run('commits', join(temporaryDirectory(), 'log'), strace(recording, blockingCalls))
    expect(status).toBe(0)
    const diskCalls = readCalls(recording).filter(({ path }) => !path?.startsWith('anon_inode'))
    const calls = diskCalls.map(({ name, args, path = '' }) =>
      args.includes('"begin') ? 'begin' : args.includes('"end') ? 'end' : `${name} ${path.split('/').at(-1)}`,
    )
    expect(calls.slice(calls.indexOf('begin'), calls.lastIndexOf('end') + 1)).toEqual(
      Array.from({ length: 10 }, () => ['begin', 'pwrite64 segment-0000000001', 'end']).flat(),
    )
  },
)

/** Returns a command prefix that mounts a private 8 MiB tmpfs at `directory`. */
const onSmallDisk = (directory: string): string[] => [
  ...['unshare', '--map-root-user', '--mount', 'sh', '-c'],
  ...[`mount -t tmpfs -o size=8m tmpfs ${directory} && exec "$@"`, 'sh'],
]
const canMount = spawnSync('unshare', [...onSmallDisk('/mnt').slice(1), 'true']).status === 0

describe.skipIf(!canMount)('a full disk (needs permission to mount)', () => {
  test('rejects appends, accepts votes, trims, truncations, flush and close, and reuses freed space', () => {
    const directory = temporaryDirectory()
    const result = run('full', directory, onSmallDisk(directory))
    expect([result.status, result.stderr]).toEqual([0, ''])
    expect(parseOutput(result)).toEqual([
      { appended: true, rejected: 'no_space' },
      { votes: true },
      { replaced: 'ok', truncated: 'ok' },
      { trimmed: 'ok', appended: true },
      { deferredTrim: 'ok', appended: true },
      { flushed: 'ok', closed: 'ok' },
      { entries: 10, audit: [], appended: 'ok' },
    ])
  })
})

test('process.exit() during a write in a worker exits cleanly and leaves the log intact', () => {
  const directory = join(temporaryDirectory(), 'log')
  expect(run('exit', directory)).toMatchObject({ status: 0, signal: null, stderr: '' })
  using log = openLog(directory)
  expect([log.nextIndex % 1000, log.audit()]).toEqual([0, []])
})

test('terminating a worker during a write releases the lock and leaves the log intact', () => {
  const result = run('terminate', join(temporaryDirectory(), 'log'))
  expect([result.status, result.stderr, parseOutput(result)]).toEqual([
    0,
    '',
    [{ hasEntries: true, audit: [] }],
  ])
})
