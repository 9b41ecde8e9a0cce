/** The run without an adapter, which `npm start` makes: a quick sample of faults on Holdfast's own stores. */
import type { NamedTarget } from './plan.ts'

export const builtInAdapterUrls: readonly string[] = [
  'log',
  'shared-log',
  'lmdb-log',
  'file-state-machine',
  'lmdb-state-machine',
].map((name) => new URL(`../holdfast/stores/${name}.js`, import.meta.url).href)

/**
 * Returns whether a target only combines layers that other targets test. Raft and Paxos storage are the same code
 * on every backend of the log, so by default they run only on the journal.
 */
export const repeatsLayers = ({ kind, storage }: NamedTarget): boolean =>
  (kind === 'raft' || kind === 'paxos') && storage !== 'log'
