/** `holdfast-cluster status` and `holdfast-cluster members`, which talk to a running member through its socket. */
import { CliUsageError, type ExitCode, exitCodes, InconclusiveError } from 'holdfast/cli'
import { messageOf } from 'holdfast/internal'
import { writeLines } from 'holdfast/internal/cli'
import { type AdminRequest, askMember, type MemberStatus } from '../index.ts'

interface MemberFlags {
  readonly json?: boolean | undefined
  /** Time limit in seconds. */
  readonly timeout?: string | undefined
}

const maxTimeoutSeconds = 24 * 60 * 60

export async function showStatus(directory: string, { json, timeout = '5' }: MemberFlags): Promise<ExitCode> {
  const status = await ask(directory, { kind: 'status', timeoutMs: parseTimeoutMs(timeout) })
  await writeLines(json ? [JSON.stringify(status)] : [...formatState(status), ...formatMembers(status)])
  return status.state === 'ready' ? exitCodes.success : exitCodes.checkFailed
}

export async function manageMembers(
  directory: string,
  words: readonly string[],
  { json, timeout = '60' }: MemberFlags,
): Promise<ExitCode> {
  const status = await ask(directory, parseRequest(words, parseTimeoutMs(timeout)))
  await writeLines(json ? [JSON.stringify(status)] : formatMembers(status))
  return exitCodes.success
}

function parseRequest(
  [kind = 'list', id, address, excess]: readonly string[],
  timeoutMs: number,
): AdminRequest {
  if (kind === 'list' && id === undefined) return { kind, timeoutMs }
  if (/^\d+$/.test(id ?? '') && excess === undefined) {
    if (kind === 'remove' && address === undefined) return { kind, id: Number(id), timeoutMs }
    if ((kind === 'add' || kind === 'update') && address) return { kind, id: Number(id), address, timeoutMs }
  }
  throw new CliUsageError(
    'holdfast-cluster members DIR takes: list, add ID HOST:PORT, update ID HOST:PORT or remove ID',
  )
}

export function parseTimeoutMs(text: string): number {
  const seconds = Number(text)
  if (seconds > 0 && seconds <= maxTimeoutSeconds) return Math.ceil(seconds * 1000)
  throw new CliUsageError(
    `Invalid --timeout ${JSON.stringify(text)}: expected a positive number of seconds, up to ${maxTimeoutSeconds}`,
  )
}

export async function ask(directory: string, request: AdminRequest): Promise<MemberStatus> {
  const { status, error } = await askMember(directory, request).catch((cause) => {
    // The command line names the owner.
    if (cause.code === 'EACCES') throw cause
    throw new InconclusiveError(
      `Cannot reach a member in ${directory}: ${messageOf(cause)}. Check that a member is running there, and use its user account`,
    )
  })
  if (error === undefined) return status
  const isRefused = error.code === 'HOLDFAST_INVALID_ARGUMENT' || error.code === 'HOLDFAST_QUORUM_LOSS'
  throw isRefused ? new CliUsageError(error.message) : new InconclusiveError(error.message)
}

function formatState({
  id,
  protocol,
  state,
  failure,
  isStalled,
  isStateDisputed,
  clusterId,
  role,
  term,
  applied,
  rejected,
}: MemberStatus): string[] {
  return [
    `${protocol} member ${id}: ${state}${isStalled ? ' (its disk or state machine has stalled)' : ''}`,
    ...(isStateDisputed ? ['the states of the voters differ, and no majority agrees'] : []),
    ...(failure ? [`cause: ${failure.message}`] : []),
    clusterId === undefined
      ? 'no cluster yet: a founder waits for all other founders, and any other member waits to be added'
      : `cluster ${clusterId}, ${role} in term ${term}, applied index ${applied}`,
    ...Object.entries(rejected).map(([peer, reason]) => `rejected member ${peer}: ${reason}`),
  ]
}

function formatMembers({ members, moved, leader, learners, unreachable, progress }: MemberStatus): string[] {
  return Object.entries(members).map(([key, address]) => {
    const id = Number(key)
    const role = learners.includes(id) ? 'learner' : 'voter'
    const notes = [
      id === leader && 'leader',
      key in moved && `found at ${moved[id]}`,
      unreachable.includes(id) && 'unreachable',
      key in progress && `log index ${progress[id]}`,
    ]
    return `${id}  ${address}  ${[role, ...notes].filter(Boolean).join(', ')}`
  })
}
