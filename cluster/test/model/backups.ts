import type { FileSystem } from 'holdfast'
import type { SimulatedDisk } from 'holdfast/disk'
import type { Protocol } from 'holdfast/internal'
import { SnapshotStore } from 'holdfast/raft'
import { DirectReads, decorate, Path } from '../../../src/base/files/index.ts'
import { noProgress } from '../../../src/cli/progress.ts'
import { writeBackup } from '../../src/cli/backup-file.ts'
import { restoreStore } from '../../src/cli/restore.ts'
import { openStore } from '../../src/index.ts'
import { TestCluster } from '../test-cluster.ts'

export const writes = 3

/** Reports a small disk, for which `restore` chooses small segments. */
export function at(fileSystem: FileSystem, path: string): Path {
  const space = { totalBytes: 2 ** 20, freeBytes: 2 ** 20 }
  return new Path(path, decorate(fileSystem, { statfsSync: () => space }))
}

/** Returns the disk of a member that took a snapshot after each of its first writes. */
export async function stoppedMember(protocol: Protocol, snapshots = writes): Promise<SimulatedDisk> {
  const cluster = await TestCluster.start(protocol, 1)
  for (let count = 0; count < writes; count++) {
    await cluster.write(1, 'value'.repeat(100))
    if (count < snapshots) await cluster.until(cluster.member(1).takeSnapshot())
  }
  cluster.node(1).powerOff()
  return cluster.node(1).disk
}

/** Founds a cluster on `directory`, and returns how many writes it has inherited. */
export async function start(
  protocol: Protocol,
  fileSystem: SimulatedDisk,
  directory: string,
): Promise<number> {
  const cluster = new TestCluster(protocol, [2])
  const options = { name: 'new', fileSystem, segmentBytes: 65_536 }
  await cluster.add(2, { cluster: 'new', openStore: () => openStore(protocol, directory, options) })
  const count = await cluster.write(2)
  cluster.node(2).powerOff()
  return count - 1
}

/** Does what `holdfast-cluster backup` does once the member has written its snapshot. */
export async function backUp(protocol: Protocol, fileSystem: FileSystem): Promise<void> {
  using snapshots = SnapshotStore.view('/node/snapshots', { fileSystem })
  const reader = snapshots.open(snapshots.list()[0]?.id ?? '')
  const backup = {
    origin: { protocol, clock: 'wall', cluster: 'old', id: 1 },
    snapshot: reader.info,
  } as const
  await writeBackup(new DirectReads().of(at(fileSystem, '/backups/file')), backup, reader, noProgress)
}

export const restore = (disk: FileSystem, to: string, name = 'file') =>
  restoreStore(at(disk, `/backups/${name}`), at(disk, to))
