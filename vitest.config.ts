import { resolve } from 'node:path'
import { defineConfig } from 'vitest/config'
import { plantBug } from './test/model/planted-bugs.ts'
import { skipReporter } from './test/skip-reporter.ts'

/** Path of the JSON report from which `.ci/run` counts the tests. */
const report = process.env['HOLDFAST_TEST_REPORT']

/** Generous, because it only detects hangs and the machine may be busy. */
const hangsAfterMs = 120_000

/** Timeout for tests that take about 30 seconds on an idle machine. */
const slowHangsAfterMs = 10 * hangsAfterMs

/** Defines a project whose tests start child processes. */
function processes(name: string, testTimeout: number) {
  return {
    test: {
      name,
      // Let Node load the built files untransformed, as it does for users.
      server: { deps: { external: [/\/dist\//] } },
      include: [`test/**/*.${name}.ts`],
      testTimeout,
    },
  }
}

export default defineConfig({
  test: {
    // Most tests wait for I/O. By default, two cores would run only one file at a time.
    maxWorkers: 3,
    reporters:
      report === undefined ? ['default', skipReporter] : ['default', ['json', { outputFile: report }]],
    projects: [
      { test: { name: 'unit', include: ['test/**/*.test.ts'], testTimeout: hangsAfterMs } },
      {
        test: {
          name: 'property',
          include: ['test/**/*.property.ts'],
          testTimeout: hangsAfterMs,
        },
      },
      {
        plugins: [plantBug(process.env['HOLDFAST_BUG'])],
        // The conformance models import the package by name, and must get the same sources as the tests.
        resolve: {
          alias: [
            { find: /^holdfast$/, replacement: resolve('src/api/holdfast.ts') },
            { find: /^holdfast\/(.*)$/, replacement: resolve('src/api/$1.ts') },
          ],
        },
        test: { name: 'model', include: ['test/**/*.model.ts'], testTimeout: slowHangsAfterMs },
      },
      processes('crash', hangsAfterMs),
      // Run only by `npm run test:slow`.
      processes('slow', slowHangsAfterMs),
    ],
  },
})
