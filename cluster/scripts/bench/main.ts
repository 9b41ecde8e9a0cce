// Runs the benchmarks of cluster/docs/benchmarks.md.
// Usage: npm run bench:cluster -- --help
import { parseArgs } from 'node:util'
import { commonOptions, type Part, runParts, select } from '../../../scripts/bench/run-parts.ts'
import { benchCatchUp } from './catch-up.ts'
import { benchCluster, libraries, loads } from './cluster.ts'

const parts: Record<string, Part> = {
  cluster: (root, print) =>
    benchCluster(root, print, { loadNames, libraryNames, warmUpSeconds: Number(options['warm-up']) }),
  'catch-up': (root, print) => benchCatchUp(root, print, Number(options.mebibytes)),
}

const { values: options } = parseArgs({
  options: {
    ...commonOptions,
    mebibytes: { type: 'string', default: '1024' },
    part: { type: 'string', multiple: true, default: Object.keys(parts) },
    load: { type: 'string', multiple: true, default: Object.keys(loads) },
    library: { type: 'string', multiple: true, default: Object.keys(libraries) },
    'warm-up': { type: 'string', default: '15' },
  },
})
if (options.help) {
  process.stdout.write(`Usage: npm run bench:cluster -- [options]
  --directory DIR      a directory on the disk to measure (default: the temporary directory)
  --part NAME          ${Object.keys(parts).join(', ')}; repeatable (default: all)
  --load NAME          cluster: ${Object.keys(loads).join(', ')}; repeatable
  --library NAME       cluster: ${Object.keys(libraries).join(', ')}; repeatable
  --warm-up N          cluster: seconds of load before the steady rounds (default 15)
  --mebibytes N        catch-up: size of the log that is copied (default 1,024)
  --write              put the results in cluster/docs/benchmarks.md
`)
  process.exit()
}

const loadNames = select('load', options.load, loads)
const libraryNames = select('library', options.library, libraries)
await runParts(parts, options, 'cluster/docs/benchmarks.md')
