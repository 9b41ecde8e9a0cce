/** Runs `openKeyValue` on real files, with an in-memory network and a fake clock. */
import { join } from 'node:path'
import { MemoryNetwork } from 'holdfast/internal/simulation'
import { onTestFinished, vi } from 'vitest'
import { skipIdleTime } from '../../../test/state/kv/skip-idle-time.ts'
import { initStore } from '../../../test/support/init-store.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { type KeyValue, type KeyValueOptions, openKeyValue } from '../../src/index.ts'

/** Creates the stores of a cluster in which members with odd IDs use LMDB by default. */
export function createCluster(ids: readonly number[], options: Partial<KeyValueOptions> = {}) {
  skipIdleTime()
  const home = temporaryDirectory()
  const network = new MemoryNetwork()
  const members = Object.fromEntries(ids.map((id) => [id, `member-${id}:1`]))
  for (const id of ids) initStore(join(home, `${id}`))
  async function open(id = 1, own: Partial<KeyValueOptions> = {}): Promise<KeyValue> {
    const backend = id % 2 === 1 ? 'lmdb' : 'file'
    const kv = await openKeyValue({
      directory: join(home, `${id}`),
      id,
      members,
      backend,
      transport: network.transport(),
      timeoutMs: 60_000,
      ...options,
      ...own,
    })
    onTestFinished(() => kv.close())
    return kv
  }
  return { open, network, home, state: join(home, '1', 'state') }
}

export async function startThree(options?: Partial<KeyValueOptions>) {
  const { open, network } = createCluster([1, 2, 3], options)
  const all = await Promise.all([open(1), open(2), open(3)])
  await Promise.all(all.map((kv) => kv.get('ready')))
  const follower = all.find(({ member }) => member.status.leader !== member.status.id) as KeyValue
  return { all, network, follower, other: all.find((kv) => kv !== follower) as KeyValue }
}

export function advanceWallClock(offsetMs: number): void {
  vi.setSystemTime(Date.now() + offsetMs)
}
