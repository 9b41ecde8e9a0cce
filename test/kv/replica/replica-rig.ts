/** A node for tests: Raft storage whose log is in memory, and a state machine on files. It can die and be opened again. */

import { join } from 'node:path'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'
import { decodeCommand } from '../../../src/kv/core/command.ts'
import { planBatch } from '../../../src/kv/core/plan-batch.ts'
import { MemoryState } from '../../../src/kv/files/memory-state.ts'
import {
  type AppliedState,
  type Command,
  encodeCommand,
  FileStateMachine,
  type FileStateMachineOptions,
  initialAppliedState,
  type KeyValueStore,
  Replica,
  type ReplicaOptions,
  raftReplicatedLog,
} from '../../../src/kv/index.ts'
import { MemoryLog } from '../../../src/log/index.ts'
import { type RaftEntry, RaftStorage, SnapshotStore } from '../../../src/raft/index.ts'
import { bytes, put } from '../files/fixtures.ts'

/** What stays over the deaths of a node. */
export interface NodeHome {
  readonly directory: string
  readonly disk: SimulatedDisk
}

export interface NodeOptions {
  readonly replica?: ReplicaOptions
  readonly machine?: FileStateMachineOptions
  readonly failpoints?: FailpointRegistry
}

export interface OpenedNode {
  readonly raft: RaftStorage
  readonly machine: FileStateMachine
  readonly replica: Replica
  readonly failpoints: FailpointRegistry
}

const noPolicy: ReplicaOptions = { snapshots: false, keepEntries: 0 }

export function newHome(directory: string): NodeHome {
  return { directory, disk: new SimulatedDisk() }
}

export function openRaft(home: NodeHome, failpoints?: FailpointRegistry): RaftStorage {
  const log = new MemoryLog({ disk: home.disk, failpoints })
  const snapshots = SnapshotStore.open(join(home.directory, 'snapshots'), { failpoints })
  return new RaftStorage({ log, snapshots }, { failpoints })
}

export function openMachine(home: NodeHome, raft: RaftStorage, options: NodeOptions = {}): FileStateMachine {
  const { failpoints } = options
  return new FileStateMachine(join(home.directory, 'state'), {
    create: true,
    snapshots: raft.snapshots,
    failpoints,
    // Segments of the usual size take longer to fill than most tests.
    segmentBytes: 65_536,
    ...options.machine,
  })
}

/** The caller ends it: a property opens many. When it throws, nothing stays open. */
export async function openNode(home: NodeHome, options: NodeOptions = {}): Promise<OpenedNode> {
  const failpoints = options.failpoints ?? new FailpointRegistry()
  const raft = openRaft(home, failpoints)
  const machine = openMachine(home, raft, { ...options, failpoints })
  try {
    const replica = await Replica.open(raftReplicatedLog(raft), machine, {
      ...noPolicy,
      ...options.replica,
      failpoints,
    })
    return { raft, machine, replica, failpoints }
  } catch (error) {
    machine.simulateCrash()
    raft.simulateCrash()
    throw error
  }
}

/** The one log that all nodes of a test agree on: entry `index` of it. Every third one leases, compares or deletes. */
export function entryAt(index: number, term = 1): RaftEntry {
  if (index % 11 === 0) return { index, term, kind: 'noop', data: new Uint8Array() }
  if (index % 13 === 0) return { index, term, kind: 'config', data: bytes(`members ${index}`) }
  return {
    index,
    term,
    kind: 'command',
    data: encodeCommand({ command: commandAt(index), time: index * 10 }),
  }
}

function commandAt(index: number): Command {
  const key = `key ${index % 5}`
  if (index % 7 === 0) return { kind: 'delete', key: bytes(key) }
  if (index % 5 === 0) return put(key, `leased ${index}`, 35)
  if (index % 4 === 0) {
    return {
      kind: 'cas',
      key: bytes(key),
      expected: bytes(`value ${index - 5}`),
      value: bytes(`swapped ${index}`),
    }
  }
  return put(key, `value ${index}`)
}

/** Appends the entries of the one log, through `lastIndex`. */
export function append({ raft }: Pick<OpenedNode, 'raft'>, lastIndex: number, term = 1): void {
  const from = raft.log.lastIndex + 1
  const entries = Array.from({ length: Math.max(lastIndex - from + 1, 0) }, (_, at) =>
    entryAt(from + at, term),
  )
  raft.hardState.saveWith({ currentTerm: term, votedFor: undefined }, entries)
}

/** What is applied after each index of the one log, from 0 on, worked out without any file. */
export function expectedStates(lastIndex: number): AppliedState[] {
  const state = new MemoryState()
  const states: AppliedState[] = [initialAppliedState]
  for (let index = 1; index <= lastIndex; index++) {
    const { term, kind, data } = entryAt(index)
    const decoded =
      kind === 'command'
        ? decodeCommand(data)
        : { command: kind === 'noop' ? ({ kind } as const) : ({ kind: 'config', membership: data } as const) }
    const format = { clusterId: '', isTtlEnabled: true }
    const plan = planBatch(state, [{ index, term, time: undefined, ...decoded }], { format, wantPrev: false })
    for (const { key, after } of plan.rows.values()) {
      if (after === undefined) state.remove(key)
      else state.put(after)
    }
    state.setMetadata(plan.after)
    states.push(plan.after.applied)
  }
  return states
}

/** Sends the newest snapshot of `from`, or a new one. */
export async function sendSnapshot(
  from: KeyValueStore,
  to: Pick<Replica, 'beginInstall'>,
): Promise<AppliedState> {
  const manifest = await from.createSnapshot()
  const source = await from.openSnapshot(manifest.id)
  const install = await to.beginInstall(source.manifest)
  for await (const { block, bytes } of source.blocks()) await install.write(block, bytes)
  await source.close()
  return await install.commit()
}
