// Measures the overhead of a disarmed failpoint.
// Usage: npm run build && node scripts/bench-failpoints.mjs
import { availableParallelism, cpus } from 'node:os'
import { FailpointRegistry } from '../dist/failpoints/index.js'

const SITE = 'log.commit.before'
const HITS_PER_ROUND = 1_000_000
const ROUNDS = 101
const WARM_UP_ROUNDS = 5

const disarmed = new FailpointRegistry({ seed: 1 })
const armedElsewhere = new FailpointRegistry({ seed: 1 })
armedElsewhere.arm('log.commit.after', 'throw(never hit)')

// Each contender has its own copy of the loop, so that V8 optimizes it separately. The sums are checked, so
// that no loop can be eliminated as dead code.
function emptyLoop(count) {
  let sum = 0
  for (let index = 0; index < count; index++) sum += index & 1
  return sum
}

function withoutRegistry(count, registry) {
  let sum = 0
  for (let index = 0; index < count; index++) {
    if (registry?.hit(SITE) !== undefined) sum += 1
    sum += index & 1
  }
  return sum
}

function withDisarmedRegistry(count, registry) {
  let sum = 0
  for (let index = 0; index < count; index++) {
    if (registry?.hit(SITE) !== undefined) sum += 1
    sum += index & 1
  }
  return sum
}

function withAnotherSiteArmed(count, registry) {
  let sum = 0
  for (let index = 0; index < count; index++) {
    if (registry?.hit(SITE) !== undefined) sum += 1
    sum += index & 1
  }
  return sum
}

const contenders = [
  { name: 'empty loop', loop: emptyLoop, registry: undefined },
  { name: 'registry?.hit(), no registry', loop: withoutRegistry, registry: undefined },
  { name: 'registry?.hit(), disarmed', loop: withDisarmedRegistry, registry: disarmed },
  { name: 'registry?.hit(), another site armed', loop: withAnotherSiteArmed, registry: armedElsewhere },
].map((contender) => ({ ...contender, samples: [] }))

/** Returns the nanoseconds per iteration. */
function measure({ loop, registry }) {
  const start = process.hrtime.bigint()
  const sum = loop(HITS_PER_ROUND, registry)
  const nanoseconds = Number(process.hrtime.bigint() - start)
  if (sum !== HITS_PER_ROUND / 2)
    throw new Error(`A disarmed site returned a value: the sum is ${sum}, expected ${HITS_PER_ROUND / 2}`)
  return nanoseconds / HITS_PER_ROUND
}

for (let round = -WARM_UP_ROUNDS; round < ROUNDS; round++) {
  for (const contender of contenders) {
    const sample = measure(contender)
    if (round >= 0) contender.samples.push(sample)
  }
}

/** Returns a quantile (0 to 1) of `samples`, which must be sorted. */
function quantileOf(samples, quantile) {
  return samples[Math.min(samples.length - 1, Math.floor(samples.length * quantile))]
}

const lines = [
  `node ${process.version}, ${process.platform} ${process.arch}, ${availableParallelism()} cores (${cpus()[0]?.model ?? 'unknown'})`,
  `${ROUNDS} interleaved rounds of ${HITS_PER_ROUND.toLocaleString('en')} iterations, ns/op including loop overhead`,
  '',
  `${'contender'.padEnd(38)}${'median'.padStart(9)}${'fastest'.padStart(9)}${'p99'.padStart(9)}`,
]
for (const { name, samples } of contenders) {
  samples.sort((left, right) => left - right)
  const figures = [quantileOf(samples, 0.5), quantileOf(samples, 0), quantileOf(samples, 0.99)]
  lines.push(name.padEnd(38) + figures.map((figure) => figure.toFixed(2).padStart(9)).join(''))
}
process.stdout.write(`${lines.join('\n')}\n`)
