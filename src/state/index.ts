/** The interface between a consensus engine and its state machine. See `docs/state-machines.md`. */

export * from './applier.ts'
export type { ApplierCompactOptions, ApplierOptions } from './applier-arguments.ts'
export * from './machine-claims.ts'
export { restoreMachine } from './restore-machine.ts'
export * from './state-machine.ts'
