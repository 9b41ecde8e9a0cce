// Runs the benchmarks of docs/benchmarks.md. Paths are relative to the repository, where npm starts it.
// Usage: npm run bench -- --help
import { mkdtempSync, readFileSync, rmSync, statfsSync } from 'node:fs'
import { availableParallelism, cpus, tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { benchCatchUp } from './catch-up.ts'
import { benchCluster, libraries, loads } from './cluster.ts'
import { benchFootprint } from './footprint.ts'
import { benchGroups, benchLogs, groupStores, stores, workloads } from './logs.ts'
import { publish } from './publish.ts'
import { benchRemovals } from './removals.ts'

const parts = {
  logs: () => benchLogs(root, print, { storeNames, workloadNames, turnSeconds: Number(options.turn), setup }),
  groups: () => benchGroups(root, print, storeNames, Number(options.saves)),
  removals: () => benchRemovals(root, print),
  footprint: () => benchFootprint(root, print),
  cluster: () =>
    benchCluster(root, print, { loadNames, libraryNames, warmUpSeconds: Number(options['warm-up']) }),
  'catch-up': () => benchCatchUp(root, print, Number(options.mebibytes)),
}

const { values: options } = parseArgs({
  options: {
    directory: { type: 'string', default: tmpdir() },
    store: { type: 'string', multiple: true, default: Object.keys(stores) },
    workload: { type: 'string', multiple: true, default: Object.keys(workloads) },
    turn: { type: 'string', default: '0.7' },
    saves: { type: 'string', default: '5000' },
    mebibytes: { type: 'string', default: '1024' },
    part: { type: 'string', multiple: true, default: Object.keys(parts) },
    load: { type: 'string', multiple: true, default: Object.keys(loads) },
    library: { type: 'string', multiple: true, default: Object.keys(libraries) },
    'warm-up': { type: 'string', default: '15' },
    write: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false },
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
  --load NAME          cluster: ${Object.keys(loads).join(', ')}; repeatable
  --library NAME       cluster: ${Object.keys(libraries).join(', ')}; repeatable
  --warm-up N          cluster: seconds of load before the steady rounds (default 15)
  --mebibytes N        catch-up: size of the log that is copied (default 1,024)
  --write              put the results in docs/benchmarks.md, and draw the logs in docs/benchmarks.svg
`)
  process.exit()
}

function select<Known extends object>(
  option: 'part' | 'store' | 'workload' | 'load' | 'library',
  known: Known,
) {
  for (const name of options[option])
    if (!(name in known)) throw new Error(`Unknown --${option} "${name}": see --help`)
  return options[option] as (keyof Known)[]
}

const partNames = select('part', parts)
const storeNames = select('store', stores)
const workloadNames = select('workload', workloads)
const loadNames = select('load', loads)
const libraryNames = select('library', libraries)

const root = mkdtempSync(join(options.directory, 'holdfast-bench-'))
/** The output of the current part. */
const printed: string[] = []

function print(line = '') {
  printed.push(line)
  process.stdout.write(`${line}\n`)
}

const { version } = JSON.parse(readFileSync('package.json', 'utf8'))
/** Names of the magic numbers in statfs(2). */
const fileSystems: Record<string, string> = {
  ef53: 'ext4',
  58465342: 'XFS',
  '9123683e': 'Btrfs',
  '2fc12fc1': 'ZFS',
  1021994: 'tmpfs',
}
const magic = statfsSync(root).type.toString(16)
const setup = `holdfast ${version}, Node ${process.version}, ${availableParallelism()} cores (${cpus()[0]?.model}), ${fileSystems[magic] ?? `file system 0x${magic}`}`
print(`${setup}\n`)
try {
  for (const part of partNames) {
    printed.length = 0
    const chart = (await parts[part]()) ?? undefined
    if (options.write) publish(part, `${printed.join('\n')}\nMeasured with ${setup}.`, chart)
    print()
  }
} finally {
  rmSync(root, { recursive: true, force: true })
}
