/**
 * The follower that `own-database.slow.ts` kills, and its leader. Before each step, it prints the name of that step
 * and the length of the log that it has acknowledged.
 */
import { writeSync } from 'node:fs'
import { join } from 'node:path'
import { openNode } from './own-database-node.ts'

const [protocol, home] = process.argv.slice(2)
const follower = await openNode[protocol](join(home, 'follower'))
const leader = await openNode[protocol](join(home, 'leader'))
const announce = (step: string) => writeSync(1, `${step} ${follower.length()}\n`)

for (let round = 0; ; round++) {
  await follower.extendTo(follower.length() + 30)
  announce('apply')
  await follower.apply()

  // Commands arrive while the snapshot is written, and must not get into it.
  announce('compact')
  const compacted = follower.applier.compact({ keepPrevious: round % 2 === 0 })
  await follower.extendTo(follower.length() + 30)
  await Promise.all([compacted, follower.apply()])

  await leader.extendTo(Math.max(leader.length(), follower.length()) + 30)
  await leader.apply()
  await leader.applier.compact()
  announce('install')
  await follower.installFrom(leader)

  announce('restore')
  await follower.apply()
  announce('idle')
}
