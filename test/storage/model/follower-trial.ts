/**
 * Crashes a follower, and fails it, at every system call of a scenario.
 *
 * Each call of a scenario is the point of a power failure, of a kill, and of EIO or ENOSPC. After an error,
 * the follower goes on or reopens as the doc comments say. It then catches up with the leader and compacts. A
 * kill and an error are followed by a power failure too. Throughout:
 *
 * - It opens, and passes the checks of its protocol.
 * - It never writes a third snapshot, and publishes none from a source that has failed.
 * - It closes every source and every file.
 * - Every error is Holdfast's own, names the injected error as its cause, and does not blame the replica.
 */
import assert from 'node:assert/strict'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { createRandom } from '../../../failpoints/index.ts'
import type { DiskCall, SimulatedDisk } from '../../../src/api/disk.ts'
import { HoldfastError, PurgeRefusedError, ReplicaMismatchError } from '../../../src/api/holdfast.ts'
import { TimeSlice } from '../../../src/base/index.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { casesToRun, isFullRun } from '../../support/repetitions.ts'
import {
  type BaseFollower,
  type Failure,
  type JournalKind,
  needsReopen,
  type RareState,
  type Setup,
} from './base-follower.ts'
import type { MachineKind } from './leader.ts'

interface Protocol<Leader, Acknowledged, State, Follower> {
  /** The subject in the names of the tests. */
  readonly name: string
  readonly Follower: new (
    setup: Setup<Leader, State>,
    disk: SimulatedDisk,
    acknowledged: Acknowledged,
  ) => Follower
  /** What a new follower has acknowledged. */
  readonly nothing: Acknowledged
  runLeader(machine: MachineKind): Promise<Leader>
}

export interface Scenario<Follower, State> {
  /** The full run takes every machine and journal. Any other run takes these, or omits the scenario. */
  readonly usually?: { readonly machine: MachineKind; readonly journal: JournalKind }
  /** Whether it applies only to a machine on disk. Default: false. */
  readonly needsDisk?: boolean
  /** Runs without faults, in an earlier process. */
  prepare(follower: Follower): Promise<void>
  /** Whether `run` opens the follower itself, so that the start is subject to faults too. Default: false. */
  readonly includesOpen?: boolean
  run(follower: Follower): Promise<void>
  /**
   * Catching up flushes the snapshots that a kill has left. If set, a power failure that loses all unflushed
   * data also comes before that. Default: false.
   */
  readonly losesPowerEarly?: boolean
  /** The indexes of the snapshots, and the purge boundary, after a run without faults. */
  readonly leaves: { readonly snapshots: readonly number[]; readonly boundary: number }
  /** The states that some run must reach, with any machine and with one on disk. */
  readonly reaches: readonly (RareState | State)[]
  readonly reachesOnDisk?: readonly (RareState | State)[]
}

/** Defines a test for each scenario, machine and journal. */
export function testFollower<
  Leader,
  Acknowledged,
  State,
  Follower extends BaseFollower<Leader, Acknowledged, State>,
>(
  protocol: Protocol<Leader, Acknowledged, State, Follower>,
  scenarios: Record<string, Scenario<Follower, State>>,
): void {
  const cases = Object.entries(scenarios).flatMap(([name, scenario], at) =>
    (scenario.needsDisk ? (['on disk'] as const) : (['in memory', 'on disk'] as const)).flatMap((machine) =>
      (['own', 'shared'] as const).map((journal) => ({ name, scenario, at, machine, journal })),
    ),
  )

  const selected = casesToRun(
    cases,
    ({ scenario: { usually }, machine, journal }) =>
      machine !== usually?.machine || journal !== usually.journal,
  )

  for (const { name, scenario, at, machine, journal } of selected)
    test(`${protocol.name} survives every fault in ${name} (${machine}, ${journal} journal)`, async (context) => {
      // A yield that depends on the real clock would change the system calls from one run to the next.
      context.onTestFinished(TimeSlice.suspend())
      const setup = {
        machine,
        journal,
        leader: await protocol.runLeader(machine),
        reached: new Set<RareState | State>(),
      }
      const property = fc.property(fc.noShrink(fc.noBias(fc.nat())), async (seed) => {
        // Every second scenario gets the rules of Windows.
        const trial = new Trial(protocol, scenario, setup, seed + at)
        await trial.run()
        const { calls, crashes, errors } = trial.counts
        await context.annotate(`${calls} system calls, ${crashes} crashes, ${errors} errors`)
      })
      // One seed already gives hundreds of runs, so 20 times the effort adds only one more.
      await fc.assert(property, propertyParameters(0.1))
      const expected = [...scenario.reaches, ...(machine === 'on disk' ? (scenario.reachesOnDisk ?? []) : [])]
      const unreached = expected.filter((state) => !setup.reached.has(state))
      expect(unreached, 'states that no run reached').toEqual([])
    })
}

/** What a stopped process has left. */
interface Remains<Acknowledged> {
  readonly disk: SimulatedDisk
  readonly acknowledged: Acknowledged
}

const readCalls: readonly DiskCall['syscall'][] = ['read', 'stat', 'readdir', 'statfs']

/** One scenario, with one kind of machine and of journal. */
class Trial<Leader, Acknowledged, State, Follower extends BaseFollower<Leader, Acknowledged, State>> {
  readonly #protocol: Protocol<Leader, Acknowledged, State, Follower>
  readonly #scenario: Scenario<Follower, State>
  readonly #setup: Setup<Leader, State>
  readonly #seed: number
  readonly #random: () => number
  readonly counts = { calls: 0, crashes: 0, errors: 0 }

  constructor(
    protocol: Protocol<Leader, Acknowledged, State, Follower>,
    scenario: Scenario<Follower, State>,
    setup: Setup<Leader, State>,
    seed: number,
  ) {
    this.#protocol = protocol
    this.#scenario = scenario
    this.#setup = setup
    this.#seed = seed
    this.#random = createRandom(seed, 'follower')
  }

  async run(): Promise<void> {
    const start = await this.#prepare()
    const { calls, kills } = await this.#runWithoutError(start)
    for (const [point, remains] of kills)
      for (const crash of ['a power failure', 'a kill'] as const) {
        await during(`${crash} ${point}`, () => this.#restart(remains, crash))
        this.counts.crashes += 1
      }
    for (const [number, call] of calls.entries())
      for (const code of this.#errorsOf(call))
        await during(`${code} in ${describe(number, call)}`, () => this.#runWithError(start, number, code))
    this.counts.calls = calls.length
  }

  #create(disk: SimulatedDisk, acknowledged: Acknowledged): Follower {
    return new this.#protocol.Follower(this.#setup, disk, acknowledged)
  }

  /** Outside the full run, a call that can return either error gets one of them. */
  #errorsOf({ syscall }: DiskCall): string[] {
    if (readCalls.includes(syscall)) return ['EIO']
    return isFullRun ? ['EIO', 'ENOSPC'] : [this.#random() < 0.5 ? 'EIO' : 'ENOSPC']
  }

  /** Returns a function that starts the prepared follower. Each time, it makes the same system calls. */
  async #prepare(): Promise<() => Promise<Follower>> {
    const follower = this.#create(modelDisk({ seed: this.#seed, delayTicks: 1 }), this.#protocol.nothing)
    await follower.open({ create: true })
    await this.#scenario.prepare(follower)
    await this.#stop(follower)
    return async () => {
      // Unlike `kill`, this does not draw a new seed for the order of the calls.
      const started = this.#create(follower.disk.crash({ unsynced: 'lost' }), follower.acknowledged)
      if (!this.#scenario.includesOpen) await started.open()
      return started
    }
  }

  /** Returns the system calls, and what a kill would leave before each and after the last. */
  async #runWithoutError(start: () => Promise<Follower>) {
    const follower = await start()
    const calls: DiskCall[] = []
    const kills = new Map<string, Remains<Acknowledged>>()
    let last: Remains<Acknowledged> | undefined
    const kill = (point: string): void => {
      const { acknowledged } = follower
      // A read changes nothing, so the kill before it has covered this point too.
      if (last?.acknowledged === acknowledged && readCalls.includes(calls.at(-1)?.syscall ?? 'write')) return
      last = { disk: follower.disk.kill(), acknowledged }
      kills.set(point, last)
    }
    follower.onCall = (call) => {
      kill(`before ${describe(calls.length, call)}`)
      calls.push(call)
      return undefined
    }
    for (const { error } of await settled(follower, this.#scenario.run(follower))) throw error
    follower.onCall = undefined
    kill('at the end')
    const snapshots = follower.publishedIndexes()
    await this.#stop(follower)
    await follower.open()
    assert.deepEqual({ snapshots, boundary: follower.boundary }, this.#scenario.leaves)
    await this.#stop(follower)
    return { calls, kills }
  }

  async #runWithError(start: () => Promise<Follower>, failing: number, code: string): Promise<void> {
    const follower = await start()
    let calls = 0
    follower.onCall = () => {
      if (calls++ !== failing) return undefined
      this.counts.errors += 1
      return { kind: 'error', code }
    }
    const failures = await settled(follower, this.#scenario.run(follower))
    assert(calls > failing, 'the scenario has not made that call again')
    for (const failure of failures) checkReportsCause(failure, code)
    const goesOn = this.#goesOn()
    if (isFullRun || !goesOn) await this.#losePower(follower)
    if (goesOn) await this.#carryOn(follower, failures, code)
    else await this.#stop(follower, code)
  }

  async #carryOn(follower: Follower, failures: readonly Failure[], code: string): Promise<void> {
    const reopen = async () => {
      await this.#stop(follower, code)
      await follower.open()
    }
    const reopens = failures.some(needsReopen) || follower.isClosed
    if (reopens) await reopen()
    // A failure in the background shows only at the next call.
    for (const failure of await settled(follower, this.#catchUp(follower))) {
      checkReportsCause(failure, code)
      if (reopens || !needsReopen(failure)) throw failure.error
      await reopen()
      await this.#catchUp(follower)
    }
    await this.#losePower(follower)
    await this.#stop(follower)
    if (failures.length > 0)
      this.#setup.reached.add(`the follower ${reopens ? 'reopens' : 'goes on'} after an error`)
  }

  async #restart(
    { disk, acknowledged }: Remains<Acknowledged>,
    after: 'a kill' | 'a power failure',
  ): Promise<void> {
    const follower = this.#create(after === 'a kill' ? disk : disk.crash(), acknowledged)
    await follower.open()
    await follower.applyAcknowledged()
    if (after === 'a kill' && this.#scenario.losesPowerEarly)
      await this.#losePower(follower, { unsynced: 'lost' })
    if (this.#goesOn()) await this.#catchUp(follower)
    // What the kill has left unflushed can still be lost.
    if (after === 'a kill') await this.#losePower(follower)
    await this.#stop(follower)
  }

  /** Catching up costs as much as all the rest, so only the full run does it after every fault. */
  #goesOn(): boolean {
    return isFullRun || this.#random() < 1 / 3
  }

  #catchUp(follower: Follower): Promise<void> {
    return follower.catchUp(this.#random() < 0.5 ? 'entries' : 'snapshot')
  }

  /** Checks what a power failure would leave now. The follower itself keeps running. */
  async #losePower({ disk, acknowledged }: Follower, options?: { readonly unsynced: 'lost' }): Promise<void> {
    const restarted = this.#create(disk.crash(options), acknowledged)
    await restarted.open()
    await restarted.applyAcknowledged()
  }

  /** @param code An injected error that the close may report. */
  async #stop(follower: Follower, code?: string): Promise<void> {
    for (const failure of await settled(follower, follower.close()))
      if (code === undefined) throw failure.error
      else checkReportsCause(failure, code)
    assert.equal(follower.disk.openFiles, 0, 'files are left open')
  }
}

/** Waits for `steps` and for the calls that they have left running, and returns the failures. */
async function settled(follower: { settle(): Promise<Failure[]> }, steps: Promise<void>): Promise<Failure[]> {
  const [result] = await Promise.allSettled([steps])
  const failures = await follower.settle()
  if (result.status === 'rejected' && !failures.some(({ error }) => error === result.reason))
    failures.push({ call: 'read', error: result.reason })
  return failures
}

function checkReportsCause({ error }: Failure, code: string): void {
  const isMisleading = error instanceof PurgeRefusedError || error instanceof ReplicaMismatchError
  if (!(error instanceof HoldfastError) || isMisleading || !isCausedBy(error, code)) throw error
}

function isCausedBy(error: unknown, code: string): boolean {
  return error instanceof Error && (Object(error).code === code || isCausedBy(error.cause, code))
}

function describe(number: number, { syscall, path }: DiskCall): string {
  return `call ${number} (${syscall} of ${path})`
}

async function during(fault: string, run: () => Promise<void>): Promise<void> {
  try {
    await run()
  } catch (cause) {
    throw new Error(`After ${fault}: ${cause}`, { cause })
  }
}
