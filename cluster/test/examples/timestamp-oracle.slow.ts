/** Runs the timestamp oracle as real processes. HOLDFAST_EFFORT multiplies the number of SIGKILLs. */

import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, onTestFailed, onTestFinished, vi } from 'vitest'
import { SeededRandom } from '../../../failpoints/index.ts'
import { freePorts } from '../../../test/support/free-ports.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { paxosTest as test } from '../engines/engine-test.ts'

const folder = 'cluster/examples/timestamp-oracle'
const eventually = <T>(check: () => T | Promise<T>) => vi.waitFor(check, { timeout: 120_000, interval: 100 })

async function deploy() {
  const [port, data] = [await freePorts(30), temporaryDirectory()]
  const crashes: string[] = []
  const output: string[] = []
  onTestFailed(() => void process.stderr.write(output.slice(-60).join('')))
  const launch = (script: string, ...args: string[]): ChildProcess => {
    const env = { ...process.env, PORT: `${port}`, DATA: data }
    const child = fork(join(folder, script), args, {
      env,
      execArgv: [],
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    })
    for (const pipe of [child.stdout, child.stderr])
      pipe?.on('data', (chunk) => output.push(`${new Date().toISOString()} ${chunk}`))
    // The pipes stay open until the child's own children have exited too.
    const closed = once(child, 'close')
    child.on('exit', (code) => code && crashes.push(`${script} ${args} exited with ${code}`))
    onTestFinished(async () => {
      child.kill('SIGKILL')
      await closed
    })
    return child
  }
  const call = async (offset: number, path: string, init?: RequestInit): Promise<string> => {
    const response = await fetch(`http://127.0.0.1:${port + offset}${path}`, {
      ...init,
      signal: AbortSignal.timeout(30_000),
    })
    const body = await response.text()
    assert(response.ok, body)
    return body
  }
  const ready = (id: number): Promise<{ leader: number; applied: number; members: object }> =>
    eventually(async () => {
      expect(crashes).toEqual([])
      const status = JSON.parse(await call(id, '/status'))
      assert.equal(status.state, 'ready')
      return status
    })
  return { crashes, launch, call, ready }
}

test('one command starts the oracle, and the failpoint in its README raises the failure counter', async () => {
  const { launch, call, ready } = await deploy()
  const readme = readFileSync(join(folder, 'README.md'), 'utf8')
  const [, body = '', site = '', metric] = /PUT -d '(.+?)' \S+:8121(\S+).*grep '(.+?)'/s.exec(readme) ?? []
  const counted = new RegExp(`${metric}{.*reason="no_space".*} 1$`, 'm')
  launch('start.ts')
  await ready(1)
  const first = Number(await eventually(() => call(1, '/timestamp')))
  expect(await call(1, '/metrics')).not.toMatch(counted)
  await call(21, site, { method: 'PUT', body })
  await eventually(async () => {
    await call(1, '/timestamp')
    expect(await call(1, '/metrics')).toMatch(counted)
  })
  expect(Number(await eventually(() => call(1, '/timestamp')))).toBeGreaterThan(first)
})

test('requests that never overlap share log entries', async () => {
  const { launch, call, ready } = await deploy()
  launch('start.ts')
  const { leader, applied: before } = await ready(1)
  const timestamps: bigint[] = []
  while (timestamps.length < 200) {
    timestamps.push(BigInt(await eventually(() => call(leader, '/timestamp'))))
    await sleep(10)
  }
  const windows = timestamps.filter((timestamp, at) => timestamp - 1n !== timestamps[at - 1]).length
  const entries = (await ready(leader)).applied - before
  expect(windows).toBeLessThanOrEqual(timestamps.length / 10)
  expect(entries).toBeGreaterThan(0)
  expect(entries).toBeLessThanOrEqual(timestamps.length / 10)
})

const { seed, numRuns: kills } = propertyParameters(4)

test(`no timestamp repeats or goes backwards under SIGKILL, SIGSTOP and a replacement (seed ${seed})`, async ({
  annotate,
}) => {
  const { crashes, launch, call, ready } = await deploy()
  const random = new SeededRandom(seed)
  const children = new Map<number, ChildProcess>()
  const child = (id: number) => children.get(id) ?? assert.fail(`member ${id} is down`)
  const anyId = () => random.shuffled([...children.keys()])[0] as number
  const start = (id: number) => children.set(id, launch('member.ts', `${id}`))
  const kill = async (id: number) => {
    assert(child(id).kill('SIGKILL'), `member ${id} exited by itself: ${crashes}`)
    await once(child(id), 'exit')
    children.delete(id)
  }
  const seen = new Set<number>()
  const violations: string[] = []
  let highest = 0
  const take = async (id: number) => {
    const floor = highest
    const timestamp = Number(await call(id, '/timestamp', { redirect: 'manual' }))
    if (!(timestamp > floor) || seen.has(timestamp)) violations.push(`${timestamp} from ${id} after ${floor}`)
    seen.add(timestamp)
    highest = Math.max(highest, timestamp)
    return id
  }
  /** Returns the ID of the member that served a new request. */
  const served = (except?: number) =>
    eventually(() => Promise.any([...children.keys()].filter((id) => id !== except).map(take)))
  const pauseLeader = async () => {
    const leader = await served()
    child(leader).kill('SIGSTOP')
    await served(leader)
    // These requests reach the old leader before it learns that its window is outdated.
    const late = Promise.allSettled([take(leader), take(leader), take(leader)])
    await served(leader)
    child(leader).kill('SIGCONT')
    await late
  }
  const replaceLeader = async () => {
    const leader = await served()
    await kill(leader)
    const survivor = anyId()
    start(4)
    await eventually(() => call(survivor, `/replace/${leader}/4`, { method: 'POST' }))
    expect(Object.keys((await ready(4)).members).map(Number)).toEqual([...children.keys()].sort())
  }

  for (const id of [1, 2, 3]) start(id)
  let isRunning = true
  onTestFinished(() => {
    isRunning = false
  })
  const clients = [1, 2, 3, 4, 1, 2, 3, 4].map(async (id) => {
    while (isRunning)
      await take(id).then(
        () => sleep(10),
        () => sleep(200),
      )
  })
  for (let round = 0; round < kills; round++) {
    if (round % 10 === 0) await pauseLeader()
    if (round === Math.floor(kills / 2)) await replaceLeader()
    const leader = await served()
    const victims = round % 20 === 3 ? [...children.keys()] : [random.chance(0.5) ? leader : anyId()]
    await Promise.all(victims.map(kill))
    victims.forEach(start)
    await Promise.all(victims.map(ready))
  }
  await served()
  isRunning = false
  await Promise.all(clients)
  expect({ violations, crashes }).toEqual({ violations: [], crashes: [] })
  await annotate(`${seen.size} timestamps in ${kills} rounds`)
})
