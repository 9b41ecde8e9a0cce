import type { Driver, ProtocolStore } from '../context/driver.ts'
import type { MemberContext } from '../context/member-context.ts'
import type { MemberTuning } from '../context/member-tuning.ts'
import type { ConsensusEngine, EtcdRaftOptions } from '../engines/index.ts'
import type { Peers } from '../peers/peers.ts'
import type { Replica, ReplicaRuntime } from '../replica/index.ts'
import type { CatchUp } from './catch-up.ts'
import type { Reads } from './reads.ts'

export interface MemberStore extends ProtocolStore {
  /**
   * Loads the engine, and returns a function that assembles its driver.
   *
   * @throws {FeatureDisabledError} If the WebAssembly build of the engine is missing.
   */
  loadDriver(settings: DriverSettings, replica: Replica<unknown, unknown>): Promise<CreateDriver>
}

export interface DriverSettings extends MemberTuning {
  readonly id: number
  readonly runtime: ReplicaRuntime
  /** Starts a Raft engine. A simulation reuses its instances. Default: `startEtcdRaft`. */
  readonly startRaft?: ((options: EtcdRaftOptions) => Promise<ConsensusEngine>) | undefined
  /** The size of a piece of a Paxos catch-up. A simulation lowers it. Default: 1 MiB. */
  readonly pieceBytes?: number | undefined
}

export type CreateDriver = (context: MemberContext, parts: MemberParts) => Driver

/** The parts of a member that its driver calls. */
export interface MemberParts {
  readonly peers: Peers
  readonly catchUp: CatchUp
  readonly reads: Reads
  /** Requests another call of {@link Driver.process}. */
  readonly schedule: () => void
}
