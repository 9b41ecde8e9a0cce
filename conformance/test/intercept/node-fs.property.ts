/** Runs generated programs with the real `node:fs` and with the recorder's, in all of their forms. */
import { spawn } from 'node:child_process'
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import type { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { fileURLToPath } from 'node:url'
import * as fc from 'fast-check'
import { DiskState } from 'holdfast/internal/disk'
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest'
import { needs } from '../../../test/support/needs.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { fastDirectory } from '../../../test/support/temporary-directory.ts'
import { killGroup, readLines } from '../../src/core/processes.ts'
import type { AimedFault } from '../../src/intercept/aim.ts'
import { interceptNodeFs, startRecording } from '../../src/intercept/node-fs.ts'
import { recordedRoot } from '../../src/intercept/system-calls.ts'
import { loadDisk } from '../../src/trace/disk-image.ts'
import { Recorder } from '../../src/trace/recorder.ts'
import { fileCalls, refuseRings, straceCommand } from '../../src/trace/strace.ts'
import { syscallEffects } from '../../src/trace/syscall-replayer.ts'
import { CallReader, parseDescriptorPath, type TracedCall } from '../../src/trace/traced-call.ts'
import { call, execute, forms, type Program, program } from './node-fs-programs.ts'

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
    const copy = { ...call, ...(call.data && { data: Buffer.from(call.data) }) }
    calls.push(copy)
    recorder.apply(copy)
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

const unsyncedWrites = (disk: DiskState) => disk.pending().filter(({ kind }) => kind === 'data').length

/** Leaves out the directories of `mkdtemp`, whose names are random. */
const listFiles = (root: string): string[] => {
  const disk = loadDisk(root)
  return Array.from(disk.paths())
    .filter(({ path }) => !path.includes('-'))
    .map(({ path, node }) => `${path} ${disk.contentOf(node)?.read(0, 10_000).toString('hex')}`)
}

test('behaves like the real functions, and its calls reproduce the files', async () => {
  await fc.assert(
    fc.property(program, async (steps) => {
      const realRoot = fastDirectory()
      const expected = await execute(steps, realRoot)
      const { root, results } = await record((root) => execute(steps, root))
      expect(results).toEqual(expected)
      expect(listFiles(root)).toEqual(listFiles(realRoot))
    }),
    propertyParameters(100),
  )
})

/** Starts a process under strace. Returns a function that runs a program there, and returns its calls. */
function traceRealFunctions(): (steps: Program, root: string) => Promise<TracedCall[]> {
  const [command = '', ...args] = straceCommand(fileCalls, '|exec cat >&4', refuseRings)
  const worker = fileURLToPath(new URL('node-fs-worker.ts', import.meta.url))
  const sink = fs.openSync('/dev/zero', 'w')
  const child = spawn(command, [...args, process.execPath, worker], {
    stdio: ['pipe', 'ignore', 'inherit', sink, 'pipe'],
    detached: true,
  })
  fs.closeSync(sink)
  onTestFinished(() => void killGroup(child))
  const [lines, reader] = [readLines(child.stdio[4] as Readable), new CallReader()]
  return async (steps, root) => {
    child.stdin?.write(`${JSON.stringify({ steps, root })}\n`)
    const calls: TracedCall[] = []
    for (let line = await lines.next(); !line.done; line = await lines.next()) {
      const call = reader.parse(line.value)
      if (call?.result === '4' && parseDescriptorPath(call.args[0]) === '/dev/zero') return calls
      if (call !== undefined) calls.push(call)
    }
    throw new Error('The traced process has exited')
  }
}

/** Lists the syncs, and each change to the content of a file with the number of changes that it leaves unsynced. */
function listWritesAndSyncs(calls: readonly TracedCall[], root: string): string[] {
  const recorder = new Recorder({ root, disk: DiskState.empty(), volatileFiles: [] }, () => 0)
  return calls.flatMap((call) => {
    const path = recorder.apply(call)
    const point = recorder.points.splice(0).at(-1)
    if (call.result === undefined || path === undefined) return []
    if (syscallEffects.get(call.name) === 'sync') return `${call.name} ${path}`
    const mark = point?.marks().at(-1)
    if (point === undefined || mark?.kind === 'directory') return []
    // Several system calls can make the same change, such as `write`, `writev` and `copy_file_range`.
    const range = /, \d+ bytes at \d+/.exec(`${point.marks().findLast(({ kind }) => kind === 'write')?.text}`)
    return `change ${path}${range ?? ''}, ${unsyncedWrites(point.disk)} unsynced`
  })
}

/** A rename does nothing if both names are links to the same file. */
const renameOntoLink: Program = ['open', 'link', 'rename', 'writeAll'].map((action) => [
  action,
  { form: 'blocking', path: 'a', other: 'd', text: 'x', flag: 'w' },
])

test('reports the writes and syncs that strace sees from the real functions', async () => {
  needs('strace')
  const trace = traceRealFunctions()
  await fc.assert(
    fc.property(program, async (steps) => {
      const realRoot = fs.realpathSync.native(fastDirectory())
      const expected = listWritesAndSyncs(await trace(steps, realRoot), realRoot)
      const { calls } = await record((root) => execute(steps, root))
      expect(listWritesAndSyncs(calls, recordedRoot)).toEqual(expected)
    }),
    propertyParameters(100, [[renameOntoLink]]),
  )
})

test('fails exactly the call that it aims at, and still reproduces the files', async () => {
  await fc.assert(
    fc.property(program, fc.nat(), async (steps, choice) => {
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

test.each<[string, (path: string) => unknown]>([
  ['writeFileSync with UTF-8', (path) => fs.writeFileSync(path, 'x', { encoding: 'utf8', flush: true })],
  ['appendFileSync with UTF-8', (path) => fs.appendFileSync(path, 'x', { encoding: 'utf-8', flush: true })],
  [
    'writeFile with a FileHandle',
    async (path) => {
      const file = await fs.promises.open(path, 'w')
      await fs.promises.writeFile(file, 'x', { flush: true }).finally(() => file.close())
    },
  ],
])('records no sync for %s, because Node.js ignores flush there', async (_, write) => {
  const { disk } = await record(async (root) => await write(join(root, 'a')))
  expect(unsyncedWrites(disk)).toBe(1)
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

test('has no room for the rest of a short write, although another file is written first', async () => {
  const body = (root: string) =>
    Promise.allSettled(['a', 'b'].map((name) => call('callback', 'writeFile', join(root, name), 'abcd')))
  const { calls } = await record(body)
  const write = calls.find(({ name }) => name === 'write') as TracedCall
  const { results } = await record(body, aimAt(calls, write, 'short write'))
  expect(results).toMatchObject([{ reason: { code: 'ENOSPC' } }, { status: 'fulfilled' }])
})
