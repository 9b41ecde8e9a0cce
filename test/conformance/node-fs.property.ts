/** Runs generated programs with the real `node:fs` and with the recorder's, in all of their forms. */
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import fc from 'fast-check'
import { DiskState } from 'holdfast/internal/disk'
import { afterAll, beforeAll, expect, test } from 'vitest'
import type { AimedFault } from '../../conformance/src/intercept/aim.ts'
import { interceptNodeFs, startRecording } from '../../conformance/src/intercept/node-fs.ts'
import { recordedRoot } from '../../conformance/src/intercept/system-calls.ts'
import { loadDisk } from '../../conformance/src/trace/disk-image.ts'
import { Recorder } from '../../conformance/src/trace/recorder.ts'
import type { TracedCall } from '../../conformance/src/trace/traced-call.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { fastDirectory } from '../support/temporary-directory.ts'
import { call, execute, forms, program } from './node-fs-programs.ts'

const originals = [fs, fs.promises].map((owner) => [owner, Object.getOwnPropertyDescriptors(owner)] as const)
beforeAll(interceptNodeFs)
afterAll(() => {
  for (const [owner, descriptors] of originals) Object.defineProperties(owner, descriptors)
  syncBuiltinESMExports()
})

async function record<T>(body: (root: string) => Promise<T>, fault?: AimedFault) {
  const root = fs.realpathSync.native(fastDirectory())
  const recorder = new Recorder({ root: recordedRoot, disk: DiskState.empty(), volatileFiles: [] }, () => 0)
  const calls: TracedCall[] = []
  const recording = startRecording(root, fault, (call) => {
    calls.push(call)
    recorder.apply({ ...call, ...(call.data && { data: Buffer.from(call.data) }) })
  })
  const results = await body(root).finally(recording.stop)
  expect(recorder.findBlindSpot(loadDisk(root))).toBeUndefined()
  return { root, results, calls, disk: recorder.replayer.disk }
}

function aimAt(
  calls: readonly TracedCall[],
  { address }: TracedCall,
  fault: AimedFault['fault'],
): AimedFault {
  const paths = [...new Set(calls.map((call) => `${call.address?.path}`))]
  return { fault, address: address as AimedFault['address'], paths }
}

/** Leaves out the directories of `mkdtemp`, whose names are random. */
const listFiles = (root: string): string[] => {
  const disk = loadDisk(root)
  return Array.from(disk.paths())
    .filter(({ path }) => !path.includes('-'))
    .map(({ path, node }) => `${path} ${disk.contentOf(node)?.read(0, 10_000).toString('hex')}`)
}

test('behaves like the real functions, and its calls reproduce the files', async () => {
  await fc.assert(
    fc.asyncProperty(program, async (steps) => {
      const realRoot = fastDirectory()
      const expected = await execute(steps, realRoot)
      const { root, results } = await record((root) => execute(steps, root))
      expect(results).toEqual(expected)
      expect(listFiles(root)).toEqual(listFiles(realRoot))
    }),
    propertyParameters(100),
  )
})

test('fails exactly the call that it aims at, and still reproduces the files', async () => {
  await fc.assert(
    fc.asyncProperty(program, fc.nat(), async (steps, choice) => {
      const { calls } = await record((root) => execute(steps, root))
      const finished = calls.filter(({ result }) => result !== undefined)
      const aimed = finished[choice % finished.length]
      if (aimed === undefined) return
      const faulted = await record((root) => execute(steps, root), aimAt(calls, aimed, 'EIO'))
      const results = faulted.calls.flatMap(({ result }) => result ?? [])
      const hits = [...results.keys()].filter((at) => results[at]?.endsWith('(INJECTED)'))
      expect(hits).toEqual([finished.indexOf(aimed)])
    }),
    propertyParameters(50),
  )
})

const unsyncedWrites = (disk: DiskState) => disk.pending().filter(({ kind }) => kind === 'data').length

test.each(forms)('records the syncs of the %s form, and no others', async (form) => {
  const write = async (root: string, flag: string, sync?: string) => {
    const file = await call(form, 'open', join(root, 'a'), flag)
    await call(form, 'write', file, 'x')
    if (sync !== undefined) await call(form, sync, file)
    await call(form, 'close', file)
  }
  const programs = [
    (root: string) => write(root, 'w'),
    (root: string) => write(root, 'w', 'fsync'),
    (root: string) => write(root, 'w', 'fdatasync'),
    (root: string) => write(root, 'as'),
    (root: string) => call(form, 'writeFile', join(root, 'a'), 'x'),
    (root: string) => call(form, 'writeFile', join(root, 'a'), 'x', { flush: true }),
    (root: string) => pipeline(['x'], fs.createWriteStream(join(root, 'a'), { flush: true })),
  ]
  const counts: number[] = []
  for (const body of programs) counts.push(unsyncedWrites((await record(body)).disk))
  expect(counts).toEqual([1, 0, 0, 0, 1, 0, 0])
})

test('a sync does not cover a write that was still running when it was called', async () => {
  const { disk } = await record(async (root) => {
    const file: FileHandle = await fs.promises.open(join(root, 'a'), 'w')
    await Promise.all([file.write('x'), file.sync(), file.close()])
  })
  expect(unsyncedWrites(disk)).toBe(1)
})

test.each(forms)('cuts a write of the %s form short, and then has no room for the rest', async (form) => {
  const body = (root: string) => call(form, 'writeFile', join(root, 'a'), 'abcd').catch((error) => error)
  const { calls } = await record(body)
  const { root, results } = await record(body, aimAt(calls, calls[1] as TracedCall, 'short write'))
  expect(results).toMatchObject({
    code: 'ENOSPC',
    syscall: 'write',
    message: expect.stringMatching(/^ENOSPC: no space/),
  })
  expect(fs.readFileSync(join(root, 'a'), 'utf8')).toBe('ab')
})
