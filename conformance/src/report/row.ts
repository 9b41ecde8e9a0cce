/** One result: of an ending tried on a kind of storage, or of a case. Every report is made of these. */
import type { Trial } from '../faults/ending.ts'

export interface Row {
  /** `kill log`, or the id of a case. Lists of known failures name it. */
  readonly id: string
  /** As its adapter calls it. */
  readonly storage: string
  readonly outcome:
    | 'held'
    | 'failed'
    /** It failed, and the list of known failures has it. */
    | 'known'
    /** It held, and the list of known failures still has it. */
    | 'fixed'
    /** It cannot be tried on this host, or on this storage. */
    | 'not tried'
  /** Of what was not tried, and of a known failure. */
  readonly why?: string | undefined
  readonly failure?: Failure | undefined
  /** What was done: `{ trials: 12, disks: 840 }`. */
  readonly counts: Readonly<Record<string, number>>
  readonly seconds: number
}

export interface Failure extends Pick<Trial, 'told'> {
  readonly finding: NonNullable<Trial['finding']>
  /** Of a case: what it shows. */
  readonly rule?: string | undefined
  /** The command that makes the same failure again. */
  readonly replay: string
}

/** Whether the run has failed by it. */
export const isBad = ({ outcome }: Row): boolean => outcome === 'failed' || outcome === 'fixed'

/** What the rows were made with, by name: seed, versions, machine. */
export type Host = Readonly<Record<string, string>>
export type Writer = (rows: readonly Row[], host: Host) => string
