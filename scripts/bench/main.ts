// Runs the benchmarks of docs/benchmarks.md. They need Linux.
// Usage: npm run bench -- --help
import { randomInt } from 'node:crypto'
import { parseArgs } from 'node:util'
import { benchApply } from './apply.ts'
import { benchFootprint } from './footprint.ts'
import { benchGroupLife } from './group-life.ts'
import { benchGrowth } from './growth.ts'
import { benchLargeValues } from './large-values.ts'
import { benchGroups, benchLogs, groupStores, stores, workloads } from './logs.ts'
import { benchRemovals } from './removals.ts'
import { benchRestarts } from './restarts.ts'
import { commonOptions, type Part, runParts, select } from './run-parts.ts'
import { benchSaves } from './saves.ts'
import { benchScrapes } from './scrapes.ts'
import { benchSmallCommits } from './small-commits.ts'

const parts: Record<string, Part> = {
  logs: (root, print, setup) =>
    benchLogs(root, print, { storeNames, workloadNames, turnSeconds: Number(options.turn), setup }),
  // These run in this process. The memory that the other two leave behind would hide the growth of the footprint.
  footprint: benchFootprint,
  async groups(root, print) {
    await benchGroups(root, print, storeNames, Number(options.saves))
    if (!storeNames.includes('shared')) return
    benchSmallCommits(root, print)
    await benchGroupLife(root, print)
  },
  saves: (root, print) => benchSaves(root, print, options.baseline),
  restarts: (root, print) => benchRestarts(root, print, storeNames),
  removals: benchRemovals,
  values: benchLargeValues,
  apply: benchApply,
  scrapes: benchScrapes,
  growth: (root, print) => benchGrowth(root, print, { seed: Number(options.seed), pattern: options.row }),
}

const { values: options } = parseArgs({
  options: {
    ...commonOptions,
    part: { type: 'string', multiple: true, default: Object.keys(parts) },
    store: { type: 'string', multiple: true, default: Object.keys(stores) },
    workload: { type: 'string', multiple: true, default: Object.keys(workloads) },
    turn: { type: 'string', default: '0.7' },
    saves: { type: 'string', default: '5000' },
    baseline: { type: 'string' },
    row: { type: 'string', default: '' },
    seed: { type: 'string', default: `${randomInt(2 ** 30)}` },
  },
})
if (options.help) {
  process.stdout.write(`Usage: npm run bench -- [options]
  --directory DIR      a directory on the disk to measure (default: the temporary directory)
  --part NAME          ${Object.keys(parts).join(', ')}; repeatable (default: all)
  --store NAME         logs: ${Object.keys(stores).join(', ')}; repeatable
                       groups: ${Object.keys(groupStores).join(', ')}
  --workload NAME      logs: ${Object.keys(workloads).join(', ')}; repeatable
  --turn N             logs: seconds for each turn of a store (default 0.7)
  --saves N            groups: saves of all groups together in each round (default 5,000)
  --baseline DIR       saves: another checkout to compare with, which has been built
  --row PATTERN        growth: a regular expression that selects rows (default: all)
  --seed N             growth: the seed of the inputs (default: random)
  --write              put the results in docs/benchmarks.md, and draw the logs in docs/benchmarks.svg
`)
  process.exit()
}

const storeNames = select('store', options.store, stores)
const workloadNames = select('workload', options.workload, workloads)
await runParts(parts, options, 'docs/benchmarks.md')
