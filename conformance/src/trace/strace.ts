import { spawnSync } from 'node:child_process'
import { hasProcFiles } from '../core/process-family.ts'
import { syscallEffects } from './syscall-replayer.ts'
import type { TracedCall } from './traced-call.ts'

/** The calls from which the model of the disk is built. */
export const fileCalls: readonly string[] = [...syscallEffects.keys(), 'io_uring_setup']

/** The calls that list a directory or ask about a file. They matter only if they fail. */
export const queryCalls: readonly string[] =
  'stat lstat fstat newfstatat statx access faccessat faccessat2 getdents64'.split(' ')

/**
 * Arguments that make io_uring unavailable, as it is in many containers, because strace cannot see the
 * operations in a ring. Most programs, including Node, then use ordinary system calls.
 */
export const refuseRings: readonly string[] = ['-e', 'inject=io_uring_setup:error=ENOSYS']

/** Checks whether {@link refuseRings} has failed this call. */
export const isRefusedRing = ({ name, result }: TracedCall): boolean =>
  name === 'io_uring_setup' && result?.endsWith('(INJECTED)') === true

/**
 * Returns arguments that delay the first `count` syncs of each thread. Default: all. A sync on tmpfs returns at
 * once, so a store that does not wait for its sync would still finish it before its acknowledgement is seen.
 */
export const delaySyncs = (delayMs: number, count?: number): string[] => [
  '-e',
  `inject=fsync,fdatasync,syncfs,sync:delay_enter=${delayMs * 1000}${count ? `:when=1..${count}` : ''}`,
]

/** Returns a command prefix that writes a trace of `calls` to `output`, which is a path or `|command`. */
export function straceCommand(calls: readonly string[], output: string, extra: readonly string[]): string[] {
  const command = ['strace', '-f', '-y', '-xx', '-qq', '-s', String(96 * 2 ** 20), '-e', 'signal=none']
  // The seccomp filter makes tracing much faster, but strace cannot inject signals with it.
  if (!extra.some((argument) => argument.includes(':signal='))) command.push('--seccomp-bpf')
  return [...command, '-e', `trace=${calls.map((name) => `?${name}`)}`, '-o', output, ...extra]
}

/** Returns why strace cannot run on this host, or `undefined` if it can. */
export function straceProblem(): string | undefined {
  if (process.platform !== 'linux') return `strace requires Linux, but the platform is ${process.platform}`
  if (!hasProcFiles) return 'strace needs /proc, which is not mounted'
  const { error, stdout } = spawnSync('strace', ['-V'])
  if (error !== undefined) return 'strace is not installed'
  const [, major, minor] = /version (\d+)\.(\d+)/.exec(String(stdout)) ?? []
  // Older versions do not show the working directory of a call, so a relative path could be misplaced.
  if (Number(major) < 5 || (Number(major) === 5 && Number(minor) < 15))
    return `strace 5.15 or later is needed, but ${major}.${minor} is installed`
  const { status, stderr } = spawnSync('strace', ['-f', '--seccomp-bpf', '-o', '/dev/null', 'true'])
  return status === 0 ? undefined : `strace cannot trace processes here (${String(stderr).trim()})`
}
