import { expect, test } from 'vitest'
import { type FailpointEnvironment, FailpointRegistry, failpoints } from '../../failpoints/index.ts'
import { captureStderr } from '../support/capture-stderr.ts'

/** Wraps `settings` to count the reads of FAILPOINTS. */
function observed(settings: FailpointEnvironment): FailpointEnvironment & { readonly reads: number } {
  let reads = 0
  return {
    get FAILPOINTS() {
      reads += 1
      return settings.FAILPOINTS
    },
    get FAILPOINTS_SEED() {
      return settings.FAILPOINTS_SEED
    },
    get reads() {
      return reads
    },
  }
}

test('reads the environment once, on first use', () => {
  const stderr = captureStderr()
  const environment = observed({ FAILPOINTS: 'a=return(x)' })
  const registry = new FailpointRegistry({ environment })
  expect(environment.reads).toBe(0)
  expect(registry.hit('a')).toStrictEqual({ value: 'x' })
  expect(environment.reads).toBe(1)
  expect(stderr()).toBe('failpoints: armed a=return(x) (not a built-in site)\n')
})

test.each<[string, (registry: FailpointRegistry) => unknown]>([
  ['seed', (registry) => registry.seed],
  ['armedCount', (registry) => registry.armedCount],
  ['sites', (registry) => registry.sites()],
  ['arm', (registry) => registry.arm('a', 'off')],
  ['configure', (registry) => registry.configure('')],
  ['disarm', (registry) => registry.disarm('a')],
  ['disarmAll', (registry) => registry.disarmAll()],
  ['hit', (registry) => registry.hit('a')],
  ['countHits', (registry) => registry.countHits(true)],
])('%s throws on every use if FAILPOINTS is malformed', (_, use) => {
  const registry = new FailpointRegistry({ environment: { FAILPOINTS: 'a=crsh' } })
  for (let time = 0; time < 2; time++) {
    expect(() => use(registry)).toThrow(expect.objectContaining({ code: 'FAILPOINT_SYNTAX' }))
    expect(() => use(registry)).toThrow('at column 3')
  }
})

test('throws on first use if the seed is malformed', () => {
  const registry = new FailpointRegistry({ environment: { FAILPOINTS_SEED: '12x' } })
  expect(() => registry.sites()).toThrow('a seed must be an integer from 0 to 4294967295, not "12x"')
})

test.each([
  ['FAILPOINTS', 'a=crsh'],
  ['FAILPOINTS', 'log.comit.before=crash'],
  ['FAILPOINTS', 'log.commit.before=pause'],
  ['FAILPOINTS', 'log.commit.before=return("EIO")'],
  ['FAILPOINTS_SEED', 'x'],
])('the error for %s=%s names the variable', (name, value) => {
  const registry = new FailpointRegistry({ environment: { [name]: value } })
  expect(() => registry.hit('a')).toThrow(`In the environment variable ${name}: `)
})

test('uses FAILPOINTS_SEED unless the seed option is set', () => {
  const environment = { FAILPOINTS_SEED: '42' }
  expect(new FailpointRegistry({ environment }).seed).toBe(42)
  expect(new FailpointRegistry({ environment, seed: 7 }).seed).toBe(7)
  expect(new FailpointRegistry({ environment, seed: 0 }).seed).toBe(0)
})

test('arms nothing if the variables are empty', () => {
  const registry = new FailpointRegistry({ environment: { FAILPOINTS: '', FAILPOINTS_SEED: '' } })
  expect(registry.armedCount).toBe(0)
})

test('disarmAll() discards environment settings even on first use', () => {
  captureStderr()
  const registry = new FailpointRegistry({ environment: { FAILPOINTS: 'a=throw' } })
  registry.disarmAll()
  expect(registry.hit('a')).toBeUndefined()
})

test('failpoints is a registry', () => {
  expect(failpoints).toBeInstanceOf(FailpointRegistry)
})
