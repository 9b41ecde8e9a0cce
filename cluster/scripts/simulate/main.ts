/**
 * Runs many simulation seeds on the built package, and prints the failures and the totals.
 *
 *     node cluster/scripts/simulate/main.ts [--seed 1] [--seeds 5000] [--protocol raft|paxos]
 *       [--machine memory|disk|kv] [--members N] [--faults 'crash,slow disk'] [--bail] [--shrink] [--twice]
 *
 * Without `--machine`, the seed selects it. `--shrink` prints a minimized trace of each failure. `--twice`
 * repeats each run to check that it is deterministic. To use several cores, start one range of seeds on each.
 */
import console from 'node:console'
import { isDeepStrictEqual, parseArgs } from 'node:util'
import { SimulationError } from 'holdfast/simulation'
import { machines, type RunOptions } from './machines.ts'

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
const totals: { seeds: number; failures: number; [counter: string]: number } = { seeds: 0, failures: 0 }

class NondeterminismError extends Error {}

async function run(name: string, seed: number) {
  const simulate = machines[name]
  if (simulate === undefined) throw new Error(`Unknown machine "${name}": expected ${Object.keys(machines)}`)
  const options = {
    seed,
    seeds: 1,
    protocol: values.protocol as RunOptions['protocol'],
    members: values.members ? Number(values.members) : undefined,
    faults: values.faults?.split(',').filter(Boolean) as RunOptions['faults'],
    shrink: values.shrink,
  }
  const report = await simulate(options)
  if (values.twice && !isDeepStrictEqual(report, await simulate(options)))
    throw new NondeterminismError(`Simulation failed with seed ${seed}: a second run took another course`)
  return report
}

function summary() {
  const { user, system } = process.cpuUsage()
  return { ...totals, cpuMsPerSeed: Math.round((user + system) / 1000 / totals.seeds) }
}

while (totals.seeds < Number(values.seeds) && !(values.bail && totals.failures > 0)) {
  if (totals.seeds > 0 && totals.seeds % 250 === 0) console.error(JSON.stringify(summary()))
  const seed = Number(values.seed) + totals.seeds++
  const name = names[seed % names.length] ?? ''
  try {
    for (const [key, count] of Object.entries(await run(name, seed))) totals[key] = (totals[key] ?? 0) + count
  } catch (error) {
    if (!(error instanceof SimulationError || error instanceof NondeterminismError))
      throw new Error(`Seed ${seed} could not run`, { cause: error })
    totals.failures += 1
    console.log(`${name}: ${values.shrink ? error.message : error.message.split('\nTrace:')[0]}`)
  }
}

console.log(summary())
process.exitCode = totals.seeds > 0 && totals.failures === 0 ? 0 : 1
