/** Smoke-tests an adapter up front, so that its errors are not reported as bugs in the store. */
import { join } from 'node:path'
import { AdapterError } from '../adapters/index.ts'
import { type Adapter, type Kind, loadAdapter, loadSubject } from '../core/adapter.ts'
import { formatEvents } from '../core/format-events.ts'
import { type Event, Oracle } from '../core/oracle.ts'
import { withScratchDirectory } from '../core/scratch.ts'
import { callTimeoutSeconds, handshakeSeconds } from '../core/watchdog.ts'
import { drawSteps } from '../faults/draw-steps.ts'
import type { Target } from '../faults/index.ts'
import { StorageProcess } from '../faults/storage-process.ts'
import { rejectInvalidReply } from './search.ts'

/**
 * Loads the adapter, then makes a few calls to a store of each kind in a child process.
 *
 * @throws {AdapterError} If the adapter hangs, exits, replies with nonsense or cannot open an empty store.
 */
export async function checkAdapter(adapterUrl: string): Promise<void> {
  const adapter = await loadAdapter(adapterUrl).catch((error: Error) => {
    throw new AdapterError(`Cannot load the adapter: ${error.message}`, { cause: error })
  })
  if (!isAdapter(adapter))
    throw new AdapterError(`${adapterUrl} exports no adapter: write "export default defineAdapter({ ... })"`)
  for (const kind of Object.keys(adapter.subjects) as Kind[]) {
    const problem = await findProblem({ kind, adapterUrl })
    if (problem !== undefined)
      throw new AdapterError(`Adapter "${adapter.name}" fails without any fault: ${problem}`)
  }
}

async function findProblem(target: Target): Promise<string | undefined> {
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const steps = drawSteps(subject, { seed: 1, length: 12, without: ['crash', 'reopen'] })
  const [oracle, process] = [new Oracle(subject), StorageProcess.acquire(target)]
  const usualSeconds = process.timeoutSeconds
  const startedAt = performance.now()
  const onEvent = (event: Event): void => {
    oracle.record(event)
    if (event.kind !== 'opened') return
    // Report a hang early, unless the time taken to open shows that the store or the machine is slow.
    const scaledSeconds = Math.ceil((3 * (performance.now() - startedAt)) / 1000)
    process.timeoutSeconds = callTimeoutSeconds(Math.max(handshakeSeconds, scaledSeconds))
  }
  const hits = await withScratchDirectory((root) =>
    process.run({ directory: join(root, 'store'), steps }, onEvent),
  )
  if (hits === undefined) {
    const { cause, description } = await process.exited
    const advice = cause === 'timeout' ? '. Flush each reply, or raise --timeout' : ''
    return `it ${description} (last step: ${formatEvents(oracle.events).at(-1) ?? 'open and read'})${advice}`
  }
  process.timeoutSeconds = usualSeconds
  process.release()
  const text = oracle.violation?.text
  rejectInvalidReply(text)
  return oracle.events.length === 1 || text?.includes('the command exited') ? text : undefined
}

const isAdapter = (value: unknown): value is Adapter =>
  typeof value === 'object' && value !== null && 'subjects' in value
