import { resolve } from 'node:path'
import { defineConfig } from 'vitest/config'
import { plantedBugs as clusterBugs } from './cluster/test/model/planted-bugs.ts'
import { plantedBugs } from './test/storage/model/planted-bugs.ts'
import { LongestFirst } from './test/support/longest-first.ts'
import { plantBug } from './test/support/model-bugs.ts'
import { ProgressReporter } from './test/support/progress-reporter.ts'
import { skipReporter } from './test/support/skip-reporter.ts'

/** Path of the JSON report from which `.ci/run` counts the tests. */
const report = process.env['HOLDFAST_TEST_REPORT']

/** Defines a tier. CONTRIBUTING.md says what belongs in each. */
function tier(name: string, files: string, hangsAfterMinutes: number) {
  // Generous, because it only detects hangs and the machine may be busy.
  const timeoutMs = hangsAfterMinutes * 60_000 * Math.max(1, Number(process.env['HOLDFAST_EFFORT']) || 1)
  return {
    extends: true as const,
    test: {
      name,
      globalSetup: ['test/support/temporary-root.ts'],
      include: [files],
      testTimeout: timeoutMs,
      hookTimeout: timeoutMs,
    },
  }
}

export default defineConfig({
  plugins: [plantBug({ ...plantedBugs, ...clusterBugs }, process.env['HOLDFAST_BUG'])],
  // The crash tests and the cluster import the toolkit by name, and must get the same sources as the tests.
  resolve: {
    alias: [
      { find: /^holdfast$/, replacement: resolve('src/api/holdfast.ts') },
      { find: /^holdfast\/(?!conformance)(.*)$/, replacement: resolve('src/api/$1.ts') },
      { find: /^holdfast-cluster$/, replacement: resolve('cluster/src/api/cluster.ts') },
      { find: /^holdfast-cluster\/(.*)$/, replacement: resolve('cluster/src/api/$1.ts') },
    ],
  },
  test: {
    // Most tests wait for I/O. By default, two cores would run only one file at a time.
    maxWorkers: 3,
    sequence: { sequencer: LongestFirst },
    // Loading and compiling the sources again for each file would double the CPU time.
    isolate: false,
    // A cached module would bypass `plantBug`, or carry a planted bug into a later run.
    fsModuleCache: false,
    setupFiles: ['test/support/restore-globals.ts'],
    // Let Node load the built files untransformed, as it does for users.
    server: { deps: { external: [/\/dist\//] } },
    reporters: [
      new ProgressReporter(),
      report === undefined ? skipReporter : ['json', { outputFile: report }],
    ],
    projects: [
      tier('quick', '{,conformance/}test/**/*.{test,property,model}.ts', 5),
      tier('cluster', 'cluster/test/**/*.{test,property,model}.ts', 5),
      tier('slow', '{,conformance/,cluster/}test/**/*.slow.ts', 10),
      tier('full', '{,conformance/,cluster/}test/**/*.full.ts', 60),
    ],
  },
})
