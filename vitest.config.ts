import { resolve } from 'node:path'
import { defineConfig } from 'vitest/config'
import { plantBug } from './test/model/planted-bugs.ts'

/** Where to write what happened to each test, for `.ci/run`, which counts them. */
const report = process.env['HOLDFAST_TEST_REPORT']

/** A test that hangs is ended then. It says nothing of how fast one is: the machine may be busy. */
const hangsAfterMs = 120_000

/** Of those that take half a minute where nothing else is going on. */
const slowHangsAfterMs = 10 * hangsAfterMs

/** Tests that start processes. */
function processes(name: string, testTimeout: number) {
  return {
    test: {
      name,
      // What is built runs as users run it: as Node loads it.
      server: { deps: { external: [/\/dist\//] } },
      include: [`test/**/*.${name}.ts`],
      testTimeout,
    },
  }
}

export default defineConfig({
  test: {
    // Most tests wait for a disk or a child: without this, two cores would run one file at a time.
    maxWorkers: 3,
    reporters: report === undefined ? ['default'] : ['default', ['json', { outputFile: report }]],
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
            { find: 'holdfast/failpoints', replacement: resolve('failpoints/index.ts') },
            { find: 'holdfast/lmdb', replacement: resolve('src/log/lmdb/index.ts') },
            { find: /^holdfast(\/.*)?$/, replacement: `${resolve('src')}$1/index.ts` },
          ],
        },
        test: { name: 'model', include: ['test/**/*.model.ts'], testTimeout: slowHangsAfterMs },
      },
      processes('crash', hangsAfterMs),
      // Not in `npm test`: `npm run test:slow`.
      processes('slow', slowHangsAfterMs),
    ],
  },
})
