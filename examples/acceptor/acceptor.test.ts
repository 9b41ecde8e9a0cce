import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import * as fc from 'fast-check'
import { MemoryLog, PoisonedError, WriteFailedError } from 'holdfast'
import { FailpointRegistry } from 'holdfast/failpoints'
import { openLmdbLog } from 'holdfast/lmdb'
import { createMetrics } from 'holdfast/metrics'
import { type Ballot, zeroBallot } from 'holdfast/paxos'
import { Registry } from 'prom-client'
import { expect, test } from 'vitest'
import { type Accept, Acceptor, type Entry } from './acceptor.ts'

const ballot = (n: number): Ballot => ({ ...zeroBallot, n })
const suffix = (ballot: Ballot, from: number, entries: Entry[]): Accept => ({
  ballot,
  from,
  entries,
  end: from + entries.length,
})

function temporaryDirectory() {
  const path = mkdtempSync(join(tmpdir(), 'acceptor-'))
  return { path, [Symbol.dispose]: () => rmSync(path, { recursive: true }) }
}

/** The model keeps the whole log, including the entries that the acceptor has compacted. */
const initial = { promise: ballot(1), round: zeroBallot, log: [] as Entry[], decided: 0, compacted: 0 }
type Model = typeof initial

const expectedState = ({ log, ...model }: Model) => ({
  ...model,
  nextIndex: log.length,
  snapshot: [...new Map(log.slice(0, model.compacted))],
  entries: log.slice(model.compacted),
})

const actualState = (acceptor: Acceptor) => ({
  ...acceptor.read(),
  promise: acceptor.storage.getPromise(),
  nextIndex: acceptor.storage.nextIndex,
})

type Step =
  | { kind: 'promise' }
  | { kind: 'accept'; entries: Entry[] }
  | { kind: 'decide'; count: number }
  | { kind: 'compact' }

/** Returns the model after a step, and the call that performs the step. */
function plan(model: Model, step: Step): [Model, (acceptor: Acceptor) => unknown] {
  switch (step.kind) {
    case 'promise': {
      const promise = ballot(model.promise.n + 1)
      return [{ ...model, promise }, (acceptor) => acceptor.prepare(promise)]
    }
    case 'accept': {
      const round = model.promise
      const from = round.n === model.round.n ? model.log.length : model.decided
      const log = [...model.log.slice(0, from), ...step.entries]
      return [{ ...model, round, log }, (acceptor) => acceptor.accept(suffix(round, from, step.entries))]
    }
    case 'decide': {
      const count = model.round.n === model.promise.n ? step.count : 0
      const decided = Math.min(model.decided + count, model.log.length)
      return [{ ...model, decided }, (acceptor) => acceptor.decide(model.round, decided)]
    }
    case 'compact':
      return [{ ...model, compacted: model.decided }, (acceptor) => acceptor.compact()]
  }
}

/** Performs the steps until one fails. Returns the states that a crash may then leave, oldest first. */
async function perform(acceptor: Acceptor, start: Model, steps: Step[]) {
  let allowed = [start]
  for (const step of steps) {
    const [next, call] = plan(allowed.at(-1) ?? start, step)
    try {
      await call(acceptor)
    } catch (error) {
      if (!(error instanceof WriteFailedError || error instanceof PoisonedError)) throw error
      const isInDoubt = error instanceof WriteFailedError && error.inDoubt
      return { allowed: isInDoubt ? [...allowed, next] : allowed, hasFailed: true }
    }
    // A synced write must survive, with all before it. A deferred one may be lost.
    const isSynced = step.kind === 'promise' || step.kind === 'accept'
    allowed = isSynced ? [next] : [...allowed, next]
  }
  return { allowed, hasFailed: false }
}

const entry = fc.tuple(fc.constantFrom('a', 'b', 'c'), fc.string())
const step: fc.Arbitrary<Step> = fc.oneof(
  fc.record({ kind: fc.constant('promise') }),
  fc.record({ kind: fc.constant('accept'), entries: fc.array(entry) }),
  fc.record({ kind: fc.constant('decide'), count: fc.integer({ min: 1, max: 3 }) }),
  fc.record({ kind: fc.constant('compact') }),
)

/** What happens between a start and a crash. The failpoint lets some commits pass, and fails the next. */
const run = fc.record({
  steps: fc.array(step),
  site: fc.constantFrom('log.commit.before', 'log.commit.inside', 'log.commit.after'),
  passes: fc.integer({ min: 1, max: 8 }),
  errno: fc.constantFrom('EIO', 'ENOSPC'),
})

test('synced writes survive every crash, and deferred ones may be lost', async () => {
  let losses = 0
  const property = fc.property(fc.array(run, { minLength: 1 }), async (runs) => {
    using directory = temporaryDirectory()
    const failpoints = new FailpointRegistry()
    let acceptor = new Acceptor(openLmdbLog(directory.path, { create: true, failpoints }))
    let model = initial
    try {
      await acceptor.prepare(model.promise)
      for (const { steps, site, passes, errno } of runs) {
        failpoints.arm(site, `${passes}*off->return(${errno})`)
        const { allowed, hasFailed } = await perform(acceptor, model, steps)
        acceptor.storage.abort() // Closes without flushing, like SIGKILL.
        failpoints.disarm(site)

        acceptor = new Acceptor(openLmdbLog(directory.path, { failpoints }))
        const state = actualState(acceptor)
        expect(allowed.map(expectedState)).toContainEqual(state)
        model =
          allowed.findLast((one) => isDeepStrictEqual(expectedState(one), state)) ?? expect.unreachable()
        if (!hasFailed && model !== allowed.at(-1)) losses += 1
      }
    } finally {
      acceptor.storage.abort()
    }
  })
  const seed = Number(process.env['HOLDFAST_SEED'] ?? Date.now())
  await fc.assert(property, { seed, numRuns: 50 })
  // A crash that loses nothing would prove nothing.
  expect(losses, `crashes that lost a deferred write, with seed: ${seed}`).toBeGreaterThan(0)
})

test('a failed write shows in the next scrape', async () => {
  using directory = temporaryDirectory()
  const [registry, failpoints] = [new Registry(), new FailpointRegistry()]
  const observer = createMetrics({ registry })
  using log = openLmdbLog(directory.path, { create: true, name: 'acceptor', failpoints, observer })

  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  await expect(new Acceptor(log).prepare(ballot(1))).rejects.toThrow(WriteFailedError)

  expect(await registry.metrics()).toContain(
    'holdfast_log_failures_total{log="acceptor",op="set_promise",reason="no_space"} 1\n',
  )
})

test('outdated, repeated and reordered messages change nothing', async () => {
  const acceptor = new Acceptor(new MemoryLog())
  const a: Entry = ['a', '1']
  const b: Entry = ['b', '2']
  await acceptor.prepare(ballot(1))
  expect(await acceptor.accept(suffix(ballot(1), 0, [a]))).toBe(true)
  expect(await acceptor.accept(suffix(ballot(1), 1, [b]))).toBe(true)
  expect(await acceptor.accept(suffix(ballot(1), 0, [a]))).toBe(false)

  const accepted = await acceptor.prepare(ballot(2))
  expect(accepted).toMatchObject({ round: ballot(1), entries: [a, b], decided: 0 })
  expect(await acceptor.prepare(ballot(1))).toBeUndefined()
  expect(await acceptor.accept(suffix(ballot(1), 2, [a]))).toBe(false)
  acceptor.decide(ballot(1), 1)
  // The new leader's first two entries have not arrived, and may differ from these.
  expect(await acceptor.accept(suffix(ballot(2), 2, [a]))).toBe(false)
  acceptor.decide(ballot(2), 2)
  expect(acceptor.read()).toEqual(accepted)
})

test("a part of the leader's suffix is refused, because it would replace a longer log", async () => {
  const acceptor = new Acceptor(new MemoryLog())
  const entries: Entry[] = [
    ['a', '1'],
    ['b', '2'],
  ]
  await acceptor.prepare(ballot(1))
  await acceptor.accept(suffix(ballot(1), 0, entries))
  await acceptor.prepare(ballot(2))

  const whole = suffix(ballot(2), 0, entries)
  expect(await acceptor.accept({ ...whole, entries: entries.slice(0, 1) })).toBe(false)
  expect(acceptor.read()).toMatchObject({ round: ballot(1), entries })
  expect(await acceptor.accept(whole)).toBe(true)
})

test('a reply shows no later write, and waits for every earlier one', async () => {
  using directory = temporaryDirectory()
  using log = openLmdbLog(directory.path, { create: true })
  const acceptor = new Acceptor(log)
  const message = suffix(ballot(1), 0, [['a', '1']])

  const promised = acceptor.prepare(ballot(1))
  const accepted = acceptor.accept(message)
  const repeated = acceptor.accept(message).then((reply) => ({ reply, durableIndex: log.durableIndex }))

  expect(await promised).toMatchObject({ round: zeroBallot, entries: [] })
  expect(await accepted).toBe(true)
  expect(await repeated).toEqual({ reply: false, durableIndex: 1 })
})
