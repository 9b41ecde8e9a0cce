/** Tells an invalid adapter from a store that is broken even without a fault. */
import { existsSync } from 'node:fs'
import { AdapterError } from '../adapters/index.ts'
import { type Adapter, type Kind, loadAdapter, loadSubject } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'
import { drawSteps } from '../core/draw-steps.ts'
import { otherStep, toTraceSteps } from '../core/trace-steps.ts'
import type { FaultMode, Target, Trial } from '../faults/index.ts'
import { runInChild, StorageProcess } from '../recording/storage-process.ts'

const typeScriptAdvice = 'To import TypeScript, an adapter must have a name that ends in .ts, without a query'
const loaderAdvice = 'If it needs a loader, pass that to Node.js with --import, which child processes inherit'

/**
 * Checks whether Node.js has failed on a TypeScript file, or on an import that names one by its compiled
 * name.
 */
function importsTypeScript({ code, url }: NodeJS.ErrnoException & { url?: string }): boolean {
  if (/UNKNOWN_FILE_EXTENSION|UNSUPPORTED_.*TYPE/.test(`${code}`)) return true
  if (code !== 'ERR_MODULE_NOT_FOUND' || url === undefined) return false
  return existsSync(new URL(url.replace(/(\.([cm]?)js)?$/, '.$2ts')))
}

function adviceFor(error: NodeJS.ErrnoException): string {
  // The obvious remedy would install a stranger's package. Only the message has the name of a missing package.
  if (`${error.message}`.includes("'holdfast-conformance'"))
    return "\nImport from 'holdfast/conformance'. The package holdfast-conformance on npm is not this project"
  return importsTypeScript(error) ? `\n${typeScriptAdvice}` : ''
}

/** @throws {AdapterError} If the module does not load, or its default export is not an adapter. */
export async function checkAdapter(adapterUrl: string): Promise<Adapter> {
  const adapter = await loadAdapter(adapterUrl).catch((error: NodeJS.ErrnoException) => {
    throw new AdapterError(`Cannot load the adapter: ${error.message}${adviceFor(error)}`, { cause: error })
  })
  if (!isAdapter(adapter))
    throw new AdapterError(`${adapterUrl} exports no adapter: write "export default defineAdapter({ ... })"`)
  const kind = Object.keys(adapter.subjects)[0] as Kind
  const failure = await StorageProcess.acquire({ kind, adapterUrl }).findLoadFailure()
  if (failure !== undefined)
    throw new AdapterError(`Cannot load the adapter in a child process, which ${failure}\n${loaderAdvice}`)
  return adapter
}

const isAdapter = (value: unknown): value is Adapter =>
  typeof value === 'object' && value !== null && 'subjects' in value

/**
 * Reads the store after every call of a history, before any other mode runs. A malformed reply is the adapter's
 * error. Any other violation is a finding, which the other modes would only repeat and blame on their faults.
 */
export const noFaultsMode: FaultMode = {
  name: 'no-faults',
  requiredCounts: ['histories'],
  plan: { counter: 'histories', checks: 1 },
  shrinkAttempts: 20,
  skipReason: async () => undefined,
  async *trials(target) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    yield await runWithoutFaults(
      target,
      drawSteps(subject, { seed: 1, length: 100, without: ['crash', 'reopen'] }),
    )
  },
  replay: runWithoutFaults,
}

async function runWithoutFaults(target: Target, steps: readonly StepChoices[]): Promise<Trial> {
  const { oracle, disk } = await runInChild(target, steps)
  const { violation, events } = oracle
  const trace = toTraceSteps(events)
  return {
    violation,
    steps: steps.slice(0, events.filter(({ kind }) => kind === 'started').length),
    trace: trace.length > 0 ? trace : [otherStep('open a new store')],
    disk,
    faultParams: [],
    counts: { histories: 1 },
  }
}
