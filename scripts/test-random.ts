/**
 * Runs the tests of `npm test` and `npm run test:cluster`, or the given files of any tier, on random seeds:
 * `npm run test:random -- [COUNT] [FILE...]`.
 */
import { spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'

const [count = '1', ...files] = process.argv.slice(2)
if (!/^[1-9]\d*$/.test(count)) {
  process.stderr.write(`Invalid count "${count}". Usage: npm run test:random -- [COUNT] [FILE...]\n`)
  process.exit(2)
}

// Not through npx, which on Windows only a shell can start.
const vitest = 'node_modules/vitest/vitest.mjs'
const args = ['run', ...(files.length > 0 ? files : ['--project=quick', '--project=cluster'])]
const effort = process.env['HOLDFAST_EFFORT'] || 1
const replay = (seed: number) =>
  `HOLDFAST_SEED=${seed} HOLDFAST_EFFORT=${effort} npx vitest ${args.join(' ')}`
const failed: number[] = []
for (let run = 1; run <= Number(count); run++) {
  const seed = randomInt(2 ** 31)
  process.stdout.write(`Seed ${run} of ${count}: ${replay(seed)}\n`)
  const env = { ...process.env, HOLDFAST_SEED: String(seed) }
  if (spawnSync(process.execPath, [vitest, ...args], { env, stdio: 'inherit' }).status !== 0)
    failed.push(seed)
}
for (const seed of failed) process.stdout.write(`FAILED. Replay: ${replay(seed)}\n`)
process.stdout.write(`${Number(count) - failed.length} of ${count} seeds passed\n`)
process.exitCode = failed.length === 0 ? 0 : 1
