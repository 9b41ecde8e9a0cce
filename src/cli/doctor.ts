/** `holdfast doctor`: checks that a machine and a directory are suitable for a store, and suggests fixes. */

import { closeSync, constants, mkdtempSync, openSync, rmSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { EtcdRaftFactory, loadOmniPaxos } from '../engines/index.ts'
import { maxAddressSpace, maxFileSize, Path } from '../files/index.ts'
import {
  type Diagnosis,
  diagnoseDirectory,
  diagnoseFileSystem,
  nearestExistingPath,
} from './diagnose-directory.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { writeLines } from './write-lines.ts'

interface DoctorOptions {
  readonly json?: boolean
}

/**
 * Runs every check, and returns exit code 1 if any fails. Writes only to a temporary subdirectory, which it
 * removes afterwards.
 */
export async function doctor(directory: string | undefined, { json }: DoctorOptions): Promise<ExitCode> {
  const location = directory === undefined ? tmpdir() : nearestExistingPath(directory)
  const diagnoses = [
    diagnoseNode(),
    await diagnoseLmdb(),
    await diagnoseEngine('etcd-raft', EtcdRaftFactory.preload),
    await diagnoseEngine('omnipaxos', loadOmniPaxos),
    ...(directory === undefined ? [] : await diagnoseDirectory(directory)),
    diagnoseFileSystem(location),
    ...(await diagnoseWrites(location)),
    diagnoseLimits(),
  ]
  await writeLines(
    json ? [JSON.stringify({ directory: location, diagnoses }, undefined, 2)] : diagnoses.map(render),
  )
  return diagnoses.some(({ outcome }) => outcome === 'fail') ? exitCodes.checkFailed : exitCodes.success
}

function render({ subject, outcome, message }: Diagnosis): string {
  return `${outcome.padEnd(4)}  ${subject.padEnd(11)}  ${message}`
}

function diagnoseNode(): Diagnosis {
  const [major = 0, minor = 0] = process.versions.node.split('.').map(Number)
  const isSupported = major > 20 || (major === 20 && minor >= 19)
  const message = `Node ${process.versions.node} on ${process.platform} ${process.arch}, ${libc()}`
  return isSupported
    ? { subject: 'node', outcome: 'ok', message }
    : { subject: 'node', outcome: 'fail', message: `${message}: install Node 20.19 or later` }
}

/** Identifies the C library, because each prebuilt lmdb binary needs a specific one at a minimum version. */
function libc(): string {
  if (process.platform !== 'linux') return 'system libraries'
  const { header } = process.report.getReport() as { header: { glibcVersionRuntime?: string } }
  return header.glibcVersionRuntime === undefined ? 'musl' : `glibc ${header.glibcVersionRuntime}`
}

/** Checks that lmdb's native module loads. A failure is a warning, because only LMDB stores need it. */
async function diagnoseLmdb(): Promise<Diagnosis> {
  try {
    await import('lmdb')
    return {
      subject: 'lmdb',
      outcome: 'ok',
      message: 'native module loads; its install script is not needed',
    }
  } catch (error) {
    return {
      subject: 'lmdb',
      outcome: 'warn',
      message: `native module failed to load: ${adviseOnLmdb(String(error))}`,
    }
  }
}

/** Checks that an engine was built. A failure is a warning, because only cluster members need one. */
async function diagnoseEngine(subject: string, load: () => Promise<unknown>): Promise<Diagnosis> {
  try {
    await load()
    return { subject, outcome: 'ok', message: 'engine loads' }
  } catch (error) {
    return { subject, outcome: 'warn', message: (error as Error).message }
  }
}

/** Suggests a fix based on the module loader's error message. */
function adviseOnLmdb(loadError: string): string {
  if (/GLIBC_\S+' not found/.test(loadError)) {
    return `the C library is too old; upgrade the system, or run "npm rebuild lmdb --build-from-source" (${loadError})`
  }
  if (/No native build|Cannot find module|ERR_MODULE_NOT_FOUND/.test(loadError)) {
    return `the optional package with the binary is missing; reinstall on this platform without --omit=optional (${loadError})`
  }
  return `reinstall with "npm ci"; blocked install scripts are not the cause, because lmdb needs none (${loadError})`
}

/** Runs the checks that need to write, in a temporary subdirectory. */
async function diagnoseWrites(location: string): Promise<Diagnosis[]> {
  let scratch: string
  try {
    scratch = mkdtempSync(join(location, 'holdfast-doctor-'))
  } catch (error) {
    return [
      {
        subject: 'directory',
        outcome: 'fail',
        message: `write failed: ${(error as Error).message}`,
      },
    ]
  }
  try {
    return [await diagnoseLock(scratch), diagnoseSync(scratch)]
  } finally {
    rmSync(scratch, { recursive: true, force: true })
  }
}

async function diagnoseLock(scratch: string): Promise<Diagnosis> {
  const { OwnerLock } = await import('../files/index.ts')
  try {
    const lock = OwnerLock.acquire(new Path(scratch))
    try {
      OwnerLock.acquire(new Path(scratch)).release()
      return {
        subject: 'lock',
        outcome: 'fail',
        message: 'the lock was acquired twice: this file system does not enforce locks',
      }
    } catch {
      return { subject: 'lock', outcome: 'ok', message: 'a second owner is rejected' }
    } finally {
      lock.release()
    }
  } catch (error) {
    return { subject: 'lock', outcome: 'fail', message: (error as Error).message }
  }
}

const syncCount = 200
const syncBytes = 4096
/** The fastest plausible sync. A faster one probably did not reach the disk. */
const minPlausibleSyncMs = 0.01
/** The p99 sync latency that etcd recommends, given election timeouts of a few hundred milliseconds. */
const maxRecommendedSyncMs = 10

function diagnoseSync(scratch: string): Diagnosis {
  try {
    return assessSyncLatency(timeSyncs(join(scratch, 'sync')))
  } catch (error) {
    return {
      subject: 'sync',
      outcome: 'fail',
      message: `write failed: ${(error as Error).message}`,
    }
  }
}

function assessSyncLatency(unsorted: readonly number[]): Diagnosis {
  const times = [...unsorted].sort((a, b) => a - b)
  const [p50 = 0, p99 = 0] = [times[syncCount / 2], times[Math.floor(syncCount * 0.99)]]
  const figures = `${syncCount} synced writes of ${syncBytes} bytes: p50 ${p50.toFixed(3)} ms, p99 ${p99.toFixed(3)} ms`
  if (p50 < minPlausibleSyncMs) {
    return { subject: 'sync', outcome: 'warn', message: `${figures}: too fast to have reached a disk` }
  }
  return p99 > maxRecommendedSyncMs
    ? {
        subject: 'sync',
        outcome: 'warn',
        message: `${figures}: too slow, p99 should be under ${maxRecommendedSyncMs} ms`,
      }
    : { subject: 'sync', outcome: 'ok', message: figures }
}

/** Returns the latency of each synced write in milliseconds. Overwrites an allocated block, as a log does. */
function timeSyncs(file: string): number[] {
  const block = new Uint8Array(syncBytes).fill(1)
  const descriptor = openSync(file, constants.O_RDWR | constants.O_CREAT | constants.O_DSYNC)
  try {
    writeSync(descriptor, block, 0, syncBytes, 0)
    return Array.from({ length: syncCount }, () => {
      const startedAt = performance.now()
      writeSync(descriptor, block, 0, syncBytes, 0)
      return performance.now() - startedAt
    })
  } finally {
    closeSync(descriptor)
  }
}

/** Warns about resource limits, set by a shell or service manager, that a growing log could reach. */
function diagnoseLimits(): Diagnosis {
  const limits = [
    ['ulimit -f', maxFileSize()],
    ['ulimit -v', maxAddressSpace()],
  ] as const
  const set = limits.filter(([, bytes]) => bytes !== Number.POSITIVE_INFINITY)
  return set.length === 0
    ? { subject: 'limits', outcome: 'ok', message: 'file size and address space are unlimited' }
    : {
        subject: 'limits',
        outcome: 'warn',
        message: `${set.map(([name, bytes]) => `${name} is ${bytes} bytes`).join(', ')}: writes are rejected as the log nears the limit`,
      }
}
