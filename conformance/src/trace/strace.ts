import { spawnSync } from 'node:child_process'
import { syscallEffects } from './syscall-replayer.ts'

const traced = [...syscallEffects.keys(), 'io_uring_setup', 'epoll_create1']

/** Returns a command prefix that writes a trace to file descriptor 4. */
export const straceCommand = (extra: readonly string[] = []): string[] => [
  ...['strace', '-f', '-y', '-xx', '-qq', '-s', String(96 * 2 ** 20), '-e', 'signal=none'],
  // The seccomp filter makes tracing much faster, but strace cannot inject signals with it.
  ...(extra.some((argument) => argument.includes(':signal=')) ? [] : ['--seccomp-bpf']),
  // Node's stdio pipes are sockets, which strace cannot open by path, so go through `cat`.
  ...['-e', `trace=${traced.map((name) => `?${name}`)}`, '-o', '|exec cat >&4', ...extra],
]

/** Returns why strace cannot run on this host, or `undefined` if it can. */
export function straceProblem(): string | undefined {
  if (process.platform !== 'linux') return `strace requires Linux, but the platform is ${process.platform}`
  const { error, status, stderr } = spawnSync('strace', ['-f', '--seccomp-bpf', '-o', '/dev/null', 'true'])
  if (error !== undefined) return 'strace is not installed'
  return status === 0 ? undefined : `strace cannot trace processes here (${String(stderr).trim()})`
}
