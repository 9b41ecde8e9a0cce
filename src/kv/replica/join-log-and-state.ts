/** Brings a log and a state machine to where a replica can go on, whatever a crash left between them. */
import { hitFailpoint, ReplicaMismatchError, SnapshotError } from '../../base/index.ts'
import { assertConsistent, isInstallPending, type UnusableSnapshot } from '../../raft/index.ts'
import type { KeyValueStore, RecoveryInfo } from '../key-value-store.ts'
import type { SnapshotManifest } from '../snapshots/manifest.ts'
import type { ReplicaSettings } from './options.ts'
import type { ReplicatedLog } from './replicated-log.ts'

/** @throws {ReplicaMismatchError} they do not fit, and both stay open */
export async function joinLogAndState(
  log: ReplicatedLog,
  machine: KeyValueStore,
  { clusterId, failpoints }: ReplicaSettings,
): Promise<RecoveryInfo> {
  assertSameCluster(log, machine, clusterId)
  const recovery = await machine.open()
  log.attach(machine)
  const { index, term } = machine.applied()
  const isInside = log.purgeBoundary.index <= index && index <= log.lastIndex
  const snapshots = isInside ? [] : await machine.listSnapshots()
  const places = snapshots.map(({ applied }) => applied)
  if (isInstallPending(log.lastIndex, { index, term }, places)) log.install({ index, term })
  const damaged = index < log.purgeBoundary.index ? await catchUp(log, machine, snapshots) : []
  assertConsistent(log, machine.applied(), damaged)
  hitFailpoint(failpoints, 'replica.open.checked', { log: log.name, operation: 'open a replica' })
  if (clusterId !== undefined && log.clusterId === undefined) log.bind(clusterId)
  await machine.start()
  return recovery
}

/** Begins with the newest of this node's own snapshots that reaches the log and can be read. Returns those that cannot. */
async function catchUp(
  log: ReplicatedLog,
  machine: KeyValueStore,
  snapshots: readonly SnapshotManifest[],
): Promise<readonly UnusableSnapshot[]> {
  const damaged: UnusableSnapshot[] = []
  for (const { id, applied } of snapshots) {
    const { index, term } = applied
    if (index < log.purgeBoundary.index || index > log.lastIndex || log.term(index) !== term) continue
    try {
      await installOwn(machine, id)
      return []
    } catch (error) {
      if (!(error instanceof SnapshotError)) throw error
      damaged.push({ id, error })
    }
  }
  return damaged
}

async function installOwn(machine: KeyValueStore, id: string): Promise<void> {
  const source = await machine.openSnapshot(id)
  try {
    const install = await machine.beginInstall(source.manifest)
    for await (const { block, bytes } of source.blocks(0, { reuseMemory: true }))
      await install.write(block, bytes)
    await install.commit()
  } finally {
    await source.close()
  }
}

function assertSameCluster(log: ReplicatedLog, machine: KeyValueStore, asked: string | undefined): void {
  const told = [
    ['the log is of', log.clusterId],
    ['the state machine is of', machine.clusterId || undefined],
    ['the replica is opened for', asked],
  ] as const
  const [first, ...others] = told.flatMap(([whose, id]) => (id === undefined ? [] : [{ whose, id }]))
  const other = others.find(({ id }) => id !== first?.id)
  if (first === undefined || other === undefined) return
  const [one, two] = [first, other].map(({ whose, id }) => `${whose} cluster ${JSON.stringify(id)}`)
  throw new ReplicaMismatchError('cluster', log.name, undefined, `${one}, and ${two}`)
}
