/** The run without an adapter, which `npm start` makes: a quick sample of faults on Holdfast's own stores. */
import { type FaultMode, faultModes } from '../faults/index.ts'
import { straceProblem } from '../trace/strace.ts'

export const builtInAdapterUrls: readonly string[] = [
  'log',
  'file-state-machine',
  'lmdb-log',
  'lmdb-state-machine',
].map((name) => new URL(`../holdfast/stores/${name}.js`, import.meta.url).href)

/** Kills are slow, and `power-loss` checks the states that they leave too. So they only stand in for it. */
export const listBuiltInModes = (): readonly FaultMode[] =>
  straceProblem() ? faultModes : faultModes.filter(({ name }) => name !== 'kill' && name !== 'syscall-kills')

export const sampleWarning =
  'this is a quick sample. For the thorough run, pass --effort 1. In a clone: npm start -- --effort 1'
