/** The run without an adapter, which `npm start` makes: a quick sample of faults on Holdfast's own stores. */
import { straceProblem } from '../trace/strace.ts'
import type { Job, NamedTarget } from './plan.ts'

export const builtInAdapterUrls: readonly string[] = [
  'log',
  'shared-log',
  'lmdb-log',
  'file-state-machine',
  'lmdb-state-machine',
].map((name) => new URL(`../holdfast/stores/${name}.js`, import.meta.url).href)

/**
 * Returns whether a target only combines layers that other targets test. Raft storage, Paxos storage and the
 * acceptor are the same code on every backend of the log, so by default they run only on the journal.
 */
export const repeatsLayers = ({ kind, storage }: NamedTarget): boolean =>
  ['raft', 'paxos', 'acceptor'].includes(kind) && storage !== 'log'

/**
 * Skips the I/O errors in LMDB. Each error needs a new process under strace, so these
 * two tests would take a third of the run.
 */
export function skipSlowJob(job: Job): Job {
  const isSlow = job.mode.name === 'io-errors' && job.storage.startsWith('lmdb') && job.obstacle === undefined
  if (!isSlow) return job
  const obstacle = `these tests are slow. To include them, ${adviseOption('--all-combinations')}`
  return { ...job, isSkipped: true, obstacle }
}

/** Says in one line that the run has left tests out, and how to run them all. */
export function describeSample(): string {
  const advice = adviseOption('--all-combinations --effort 1')
  const problem = straceProblem()
  return problem === undefined
    ? `This was a sample. To run everything, ${advice}`
    : `This was a sample, without power failures in LMDB (${problem}). To run everything on a host with strace, ${advice}`
}

/** Says how to repeat this run with `option`. After `npm start`, npm would take a bare option for its own. */
export const adviseOption = (option: string): string =>
  process.env['npm_lifecycle_event'] === 'start' ? `use npm start -- ${option}` : `pass ${option}`
