// Measures the restart time of a node with a large state, a snapshot, and no entries to replay.
import { fork, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { quantileOf } from './statistics.mjs'

const program = fileURLToPath(new URL('restart-node.mjs', import.meta.url))
const rounds = 5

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

async function serve(args) {
  const startedAt = performance.now()
  const child = fork(program, ['serve', ...args])
  const [{ openMs, isFound }] = await once(child, 'message')
  const totalMs = performance.now() - startedAt
  if (!isFound) throw new Error('A key is missing after the restart')
  await once(child, 'exit')
  return { openMs, totalMs }
}

/** Prints the median restart time of each state machine backend. */
export async function benchRestart(root, { mebibytes, print }) {
  for (const name of ['LmdbStateMachine', 'FileStateMachine']) {
    const directory = join(root, name)
    const filling = fork(program, ['fill', name, directory, String(mebibytes)])
    const [code] = await once(filling, 'exit')
    if (code !== 0) throw new Error(`The fill process exited with code ${code}`)
    const times = []
    let isCold = true
    for (let round = 0; round < rounds; round++) {
      isCold = emptyPageCache()
      times.push(await serve([name, directory]))
    }
    const [open, total] = ['openMs', 'totalMs'].map((key) =>
      Math.round(
        quantileOf(
          times.map((time) => time[key]),
          0.5,
        ),
      ),
    )
    const cache = isCold ? 'cold cache' : 'warm cache: dropping it requires root'
    print(
      `${name} with ${mebibytes} MiB: first read ${total} ms after process start, including ${open} ms to open the node (${cache})`,
    )
    rmSync(directory, { recursive: true })
  }
  print('Target: under one second with no entries to replay.')
}
