/** The interface between a consensus engine and its state machine. See `docs/state-machines.md`. */

export * from './applier.ts'
export * from './state-machine.ts'
