/**
 * Runs many simulation seeds on the built package, and prints the failures and the totals.
 *
 *     node scripts/simulate/main.ts [--seed 1] [--seeds 5000] [--protocol raft|paxos]
 *       [--machine memory|disk|kv] [--members N] [--faults 'crash,slow disk'] [--bail] [--shrink] [--twice]
 *
 * Without `--machine`, the seed selects it. `--shrink` prints a minimized trace of each failure. `--twice`
 * repeats each run to check that it is deterministic. To use several cores, start one range of seeds on each.
 */
import console from 'node:console'
import { isDeepStrictEqual, parseArgs } from 'node:util'
import { simulate } from 'holdfast/cluster'
import { SimulationError } from 'holdfast/simulation'
import { machines } from './machines.ts'

const { values } = parseArgs({
  options: {
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '5000' },
    protocol: { type: 'string' },
    machine: { type: 'string' },
    members: { type: 'string' },
    faults: { type: 'string' },
    bail: { type: 'boolean', default: false },
    shrink: { type: 'boolean', default: false },
    twice: { type: 'boolean', default: false },
  },
})
const names = values.machine ? [values.machine] : Object.keys(machines)
const totals = { seeds: 0, failures: 0 }

async function run(name, seed) {
  const options = {
    ...machines[name],
    seed,
    seeds: 1,
    protocol: values.protocol,
    members: values.members && Number(values.members),
    faults: values.faults?.split(',').filter(Boolean),
    shrink: values.shrink,
  }
  const report = await simulate(options)
  if (values.twice && !isDeepStrictEqual(report, await simulate(options)))
    throw new SimulationError(seed, { message: 'a second run took another course', trace: '' })
  return report
}

function summary() {
  const { user, system } = process.cpuUsage()
  return { ...totals, cpuMsPerSeed: Math.round((user + system) / 1000 / totals.seeds) }
}

while (totals.seeds < Number(values.seeds) && !(values.bail && totals.failures > 0)) {
  if (totals.seeds > 0 && totals.seeds % 250 === 0) console.error(JSON.stringify(summary()))
  const seed = Number(values.seed) + totals.seeds++
  const name = names[seed % names.length]
  try {
    for (const [key, count] of Object.entries(await run(name, seed))) totals[key] = (totals[key] ?? 0) + count
  } catch (error) {
    if (!(error instanceof SimulationError)) throw new Error(`Seed ${seed} could not run`, { cause: error })
    totals.failures += 1
    console.log(`${name}: ${values.shrink ? error.message : error.message.split('\nTrace:')[0]}`)
  }
}

console.log(summary())
process.exitCode = totals.seeds > 0 && totals.failures === 0 ? 0 : 1
