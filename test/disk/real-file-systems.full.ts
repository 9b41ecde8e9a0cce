/** Cuts the power of real file systems, under random system calls and under our own stores. */

import { pathToFileURL } from 'node:url'
import { describe, expect, test } from 'vitest'
import { loadSubject } from '../../conformance/dist/core/adapter.js'
import { drawSteps } from '../../conformance/dist/core/draw-steps.js'
import { Oracle } from '../../conformance/dist/core/oracle.js'
import { checkRecovery } from '../../conformance/dist/faults/check-recovery.js'
import type { Target } from '../../conformance/dist/faults/index.js'
import type { ChildMessage, RunRequest } from '../../conformance/dist/recording/child.js'
import { isEvent } from '../../conformance/dist/recording/storage-process.js'
import { storeName } from '../../conformance/dist/trace/disk-image.js'
import { projectPath } from '../../conformance/test/support/command.ts'
import { testSeed } from '../support/property-parameters.ts'
import {
  allows,
  compareRandomSequences,
  crashSequences,
  describeFiles,
  type Operation,
  posixModel,
  synced,
} from './compare-model.ts'
import { canCrash, crashFileSystem, type FileSystemType, fileSystemTypes, toDisk } from './real-crashes.ts'

/** Runs a history, and yields the verdict on a recovery from each power failure. */
async function* crashStore(type: FileSystemType, target: Target, length: number) {
  const { kind, adapterUrl } = target
  const subject = await loadSubject(kind, adapterUrl)
  const steps = drawSteps(subject, { seed: testSeed, length })
  const request: RunRequest = { directory: storeName, steps, readsRarely: true }
  const child = [process.execPath, projectPath('conformance/dist/recording/child.js'), kind, adapterUrl]
  const run = {
    kind: 'run',
    command: ['sh', '-c', 'exec "$@" 3>&1', 'sh', ...child],
    stdin: `${JSON.stringify(request)}\n`,
  }
  const { crashes, output } = await crashFileSystem(type, [[run]])
  for (const [at, { files, outputBytes }] of crashes.flat().entries()) {
    const oracle = new Oracle(subject)
    for (const line of output.toString('utf8', 0, outputBytes).split('\n').slice(0, -1)) {
      const event: ChildMessage = JSON.parse(line)
      if (isEvent(event)) oracle.record(event)
    }
    expect(oracle.violation).toBeUndefined()
    oracle.record({ kind: 'crashed', text: 'power failure', isPowerFailure: true })
    yield await checkRecovery(target, toDisk(files), oracle, testSeed + at)
  }
}

for (const type of fileSystemTypes)
  describe.skipIf(!canCrash(type))(`${type} (needs permission to mount)`, () => {
    test('leaves only states that the model allows', async ({ annotate }) => {
      await annotate(await compareRandomSequences(type, 40))
    })

    test.for([
      ['log', 'log'],
      ['lmdb-log', 'log'],
      ['file-state-machine', 'state-machine'],
      ['lmdb-state-machine', 'state-machine'],
    ] as const)('%s recovers from every power failure', async ([name, kind], { annotate }) => {
      const adapterUrl = pathToFileURL(projectPath(`conformance/dist/holdfast/stores/${name}.js`)).href
      let count = 0
      for await (const { violation, trace } of crashStore(type, { kind, adapterUrl }, 60)) {
        expect(violation, [`seed ${testSeed}`, ...trace].join('\n')).toBeUndefined()
        count += 1
      }
      expect(count).toBeGreaterThan(10)
      await annotate(`${count} crash states`)
    })

    test('a store that does not sync loses a write', async () => {
      const adapterUrl = new URL(
        '../../conformance/test/stores/planted-journal.mjs?bug=lazy-set',
        import.meta.url,
      ).href
      for await (const { violation } of crashStore(type, { kind: 'key-value', adapterUrl }, 30))
        if (violation !== undefined) return
      expect.unreachable('no crash state lost a write')
    })
  })

interface Surprise {
  readonly outcome: string
  readonly type: FileSystemType
  readonly mountOptions?: string
  readonly operations: readonly Operation[]
  readonly files: RegExp
  readonly isModelled: boolean
}

const truncatedBytes = {
  outcome: 'bring truncated bytes back',
  operations: [
    ...synced(8192),
    { kind: 'truncate', path: 'a', length: 100 },
    { kind: 'synced write', path: 'a', offset: 8192, length: 10, value: 2 },
  ],
  files: /^a=1x4096,0x4096,2x10$/,
  isModelled: false,
} as const

// The evidence for docs/appendix/crash-model.md.
test.for<Surprise>([
  {
    outcome: 'leave both names of a moved file',
    type: 'btrfs',
    operations: [
      { kind: 'mkdir', path: 'd' },
      ...synced(10),
      { kind: 'syncfs' },
      { kind: 'rename', path: 'a', to: 'd/a' },
      { kind: 'fsync', path: 'd' },
      { kind: 'fsync', path: '.' },
    ],
    files: /^a=1x10 d\/ d\/a=1x10$/,
    isModelled: true,
  },
  {
    outcome: 'lose a file that is replaced from another directory',
    type: 'btrfs',
    operations: [
      { kind: 'mkdir', path: 'd' },
      { kind: 'create', path: 'a' },
      { kind: 'create', path: 'b' },
      { kind: 'create', path: 'd/c' },
      { kind: 'fsync', path: 'd' },
      { kind: 'rename', path: 'b', to: 'd/c' },
      { kind: 'fdatasync', path: 'a' },
    ],
    files: /^a= d\/$/,
    isModelled: false,
  },
  {
    outcome: 'expose the data of a deleted file',
    type: 'ext4',
    mountOptions: 'data=writeback,nodelalloc',
    operations: [
      ...synced(200_000),
      { kind: 'unlink', path: 'a' },
      { kind: 'syncfs' },
      { kind: 'create', path: 'b' },
      { kind: 'write', path: 'b', length: 200_000, value: 2 },
      { kind: 'commit' },
    ],
    files: /^b=.*\b1x/,
    isModelled: false,
  },
  { ...truncatedBytes, type: 'xfs' },
  { ...truncatedBytes, type: 'ext4', mountOptions: 'data=writeback,nodelalloc' },
])(
  '$type can $outcome (needs permission to mount)',
  async ({ type, mountOptions, operations, files, isModelled }, { skip }) => {
    skip(!canCrash(type))
    // Repeat the sequence, because background writeback can hide the state.
    const crashes = await crashSequences(type, [operations, operations, operations], mountOptions)
    const matches = crashes.flat().filter(({ real }) => files.test(describeFiles(real)))
    expect(new Set(matches.map((crash) => allows(posixModel, crash)))).toEqual(new Set([isModelled]))
  },
)
