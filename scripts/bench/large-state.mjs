// Measures a key-value member with a large state: its restart after SIGKILL, and the memory that a new member
// needs to receive the state.
import { spawnSync } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { RaftStorage } from '../../dist/src/raft/index.js'
import { forkMember, freePorts } from './cluster-processes.mjs'
import { quantileOf } from './statistics.mjs'

const rounds = 5
const formatBytes = (bytes) => `${Math.round(bytes / 2 ** 20)} MiB`

/** Drops the page cache and returns whether that succeeded. Requires root. */
function emptyPageCache() {
  spawnSync('sync')
  try {
    writeFileSync('/proc/sys/vm/drop_caches', '3')
    return true
  } catch {
    return false
  }
}

const start = (options) => forkMember('large-state-member.mjs', options)

async function measureRestarts(options, mebibytes) {
  const times = []
  let snapshotReads = 0
  let isCold = true
  for (let round = 0; round < rounds; round++) {
    isCold = emptyPageCache()
    const startedAt = performance.now()
    const member = start(options)
    snapshotReads += (await member.request('read', { mebibytes })).snapshotReads
    times.push(Math.round(performance.now() - startedAt))
    await member.kill()
  }
  const cache = isCold ? 'cold cache' : 'warm cache: dropping it requires root'
  return `first read ${quantileOf(times, 0.5)} ms after process start (slowest ${Math.max(...times)} ms, ${cache}), ${snapshotReads} snapshots read`
}

async function measureJoin(first, second, mebibytes) {
  const [sender, receiver] = [start(first), start(second)]
  await Promise.all([sender.request('read', { mebibytes }), receiver.request('open')])
  const startedAt = performance.now()
  const sent = await sender.request('add', second)
  const { peakBytes, peakRssBytes, installs } = await receiver.request('read', { mebibytes })
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
  await Promise.all([sender.kill(), receiver.kill()])
  return `${seconds} s, ${installs} snapshot installed, peak heap and buffers ${formatBytes(peakBytes)} (sender ${formatBytes(sent.peakBytes)}), peak RSS with mapped files ${formatBytes(peakRssBytes)}`
}

/** Prints the results for each backend. */
export async function benchLargeState(root, { mebibytes, print }) {
  for (const backend of ['lmdb', 'file']) {
    const addresses = (await freePorts(2)).map((port) => `127.0.0.1:${port}`)
    const [first, second] = addresses.map((address, at) => {
      const directory = join(root, backend, `${at + 1}`)
      RaftStorage.open(directory, { create: true }).close()
      return { directory, id: at + 1, address, members: { 1: addresses[0] }, backend }
    })
    const filling = start(first)
    await filling.request('fill', { mebibytes })
    await filling.kill()
    print(`${backend}, ${mebibytes} MiB, restart: ${await measureRestarts(first, mebibytes)}`)
    print(`${backend}, ${mebibytes} MiB, new member: ${await measureJoin(first, second, mebibytes)}`)
    rmSync(join(root, backend), { recursive: true })
  }
  print(
    'Targets for 1,024 MiB in LMDB: restart in 2 s with no snapshot read; 300 MiB of heap and buffers to join.',
  )
}
