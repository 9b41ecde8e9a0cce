/** The interface between a consensus engine and its state machine. See `docs/state-machines.md`. */
export * from './state-machine.ts'
