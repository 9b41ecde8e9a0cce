/**
 * Flips random bits in the files of real key-value processes under load, in one member at a time.
 * HOLDFAST_SEED seeds the choices, but timing and so the contents of the files still vary between runs.
 */
import { closeSync, openSync, readdirSync, readFileSync, statSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import type { Protocol } from 'holdfast/internal'
import { expect, onTestFailed, onTestFinished } from 'vitest'
import { SeededRandom } from '../../failpoints/index.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { propertyParameters } from '../../test/support/property-parameters.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { forProtocol } from './engines/engine-test.ts'
import { findViolation, type Operation } from './linearizability.ts'
import { MemberProcess } from './member-process.ts'

const program = fileURLToPath(new URL('./children/bit-flips.mjs', import.meta.url))
const keyCount = 100
/** A victim is then replaced, because a flip can stay unnoticed until after the next victim is chosen. */
const flipsPerVictim = 10
/** A damaged LMDB page can make a process loop or hang. */
const hangsAfterMs = 90_000

type Backend = 'file' | 'lmdb'
type Counts = { readonly failed: number; readonly repaired: number }

class Cluster {
  readonly members = new Set<MemberProcess>()
  readonly #home = temporaryDirectory()
  readonly #protocol: Protocol
  readonly #founders: Record<number, string>
  #lastId = 0

  constructor(protocol: Protocol, founders: Record<number, string>) {
    this.#protocol = protocol
    this.#founders = founders
  }

  async start(backend: Backend): Promise<MemberProcess> {
    const id = ++this.#lastId
    const member = new MemberProcess({
      protocol: this.#protocol,
      id,
      address: this.#founders[id] ?? (await freeAddress()),
      directory: join(this.#home, `${id}`),
      members: this.#founders,
      program: { path: program, env: { BACKEND: backend } },
    })
    onTestFinished(() => member.kill())
    member.start()
    this.members.add(member)
    return member
  }

  /** Follows the runbook. */
  async replace(old: MemberProcess, backend: Backend): Promise<MemberProcess> {
    this.members.delete(old)
    await old.kill()
    const [via] = this.members
    await insist(via as MemberProcess, 'remove', { id: old.options.id })
    const member = await this.start(backend)
    await insist(via as MemberProcess, 'add', { id: member.options.id, address: member.options.address })
    return member
  }
}

/** Repeats a request until it succeeds. Throws if the process has exited. */
async function insist<T>(member: MemberProcess, kind: string, payload?: object): Promise<T> {
  for (; ; await setTimeout(50)) {
    const { result, error } = await member.request(kind, payload)
    if (error === undefined || error.code === 'HOLDFAST_RESULT_LOST') return result as T
    if (!member.isRunning) throw new Error(`Member ${member.options.id} has exited: ${member.stderr}`)
  }
}

/** Reads and writes on random members, including the victim, until `signal` aborts. */
async function runClient(cluster: Cluster, random: SeededRandom, signal: AbortSignal): Promise<Operation[]> {
  const history: Operation[] = []
  const anyMember = () => random.pick([...cluster.members] as [MemberProcess])
  for (let number = 0; !signal.aborted; number++, await setTimeout(10)) {
    const call = {
      key: `key ${random.integer(1, keyCount)}`,
      value: `${number}`,
      calledAt: performance.now(),
    }
    if (random.chance(0.5)) {
      for (; ; await setTimeout(10)) {
        const { error } = await anyMember().request('write', call)
        if (error === undefined || error.code === 'HOLDFAST_RESULT_LOST') break
      }
      history.push({ ...call, kind: 'write', returnedAt: performance.now() })
    } else {
      const { result, error } = await anyMember().request('read', call)
      const value = result as string | undefined
      if (error === undefined) history.push({ ...call, kind: 'read', value, returnedAt: performance.now() })
    }
  }
  return history
}

/** Returns the contents of a member's files without their unused ends, by name. */
function readFiles(directory: string): Map<string, Buffer> {
  const files = new Map<string, Buffer>()
  for (const name of readdirSync(directory, { recursive: true, encoding: 'utf8' }).sort()) {
    const path = join(directory, name)
    if (!statSync(path).isFile()) continue
    const bytes = readFileSync(path)
    files.set(name, bytes.subarray(0, bytes.findLastIndex((byte) => byte !== 0) + 1))
  }
  return files
}

/** Flips a random bit of the log, the snapshots or the state, and returns the kind of its file. */
function flipBit(directory: string, random: SeededRandom): string {
  const partOf = (name: string) => /^(snapshots|state)\b/.exec(name)?.[0] ?? 'log'
  const part = random.weighted({ log: 1, snapshots: 1, state: 2 })
  try {
    const files = new Map([...readFiles(directory)].filter(([name]) => partOf(name) === part))
    if (files.size === 0) return flipBit(directory, random)
    const name = random.weighted(Object.fromEntries([...files].map(([name, { length }]) => [name, length])))
    const bytes = files.get(name) as Buffer
    const offset = random.integer(0, bytes.length - 1)
    const file = openSync(join(directory, name), 'r+')
    writeSync(file, Buffer.of(bytes.readUInt8(offset) ^ (1 << random.integer(0, 7))), 0, 1, offset)
    closeSync(file)
    return name.replaceAll(/[-/]\d[\da-f-]*/g, '')
  } catch (error) {
    // A running member may delete a file at any moment.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return flipBit(directory, random)
    throw error
  }
}

/** Makes the victim read its whole state, and returns how often this process has repaired itself. */
async function readEverything(victim: MemberProcess): Promise<number> {
  await insist(victim, 'digest')
  return (await insist<Counts>(victim, 'counts')).repaired
}

/** Flips a bit while the victim runs or is stopped, and has it read its files. Describes what happened. */
async function damage(victim: MemberProcess, random: SeededRandom): Promise<string> {
  const { directory } = victim.options
  const isRunning = random.chance(0.5)
  if (random.chance(0.2)) await insist(victim, 'snapshot')
  const before = await readEverything(victim)
  let file = isRunning ? flipBit(directory, random) : undefined
  const watchdog = globalThis.setTimeout(() => void victim.kill(), hangsAfterMs)
  try {
    let repairs = (await readEverything(victim)) - before
    await victim.request('close')
    await victim.kill()
    file ??= flipBit(directory, random)
    victim.stderr = ''
    victim.start()
    repairs += await readEverything(victim)
    return `${file}: ${repairs > 0 ? 'repaired' : 'no effect'}`
  } catch {
    return `${file}: replaced after ${/stopped: (\w+)/.exec(victim.stderr)?.[1] ?? 'a crash or a hang'}`
  } finally {
    clearTimeout(watchdog)
  }
}

forProtocol('paxos', (protocol, test) => {
  test('bit flips in one member stop no other, and the history stays linearizable', async () => {
    const { seed, numRuns } = propertyParameters(6)
    const outcomes: string[] = []
    onTestFailed(() => void process.stderr.write(`HOLDFAST_SEED=${seed}\n${outcomes.join('\n')}\n`))
    const random = new SeededRandom(seed, 'flips')
    const founders = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
    const cluster = new Cluster(protocol, founders)
    const healthy = [await cluster.start('file'), await cluster.start('lmdb')]
    let backend: Backend = 'lmdb'
    let victim = await cluster.start(backend)
    const fill = (number: number) =>
      insist(victim, 'write', { key: `filler ${number}`, value: `filler ${number}` })
    await Promise.all(Array.from({ length: 200 }, (_, number) => fill(number)))
    const load = new AbortController()
    onTestFinished(() => load.abort())
    const client = runClient(cluster, new SeededRandom(seed, 'client'), load.signal)
    const turn = Math.min(flipsPerVictim, Math.ceil(numRuns / 2))
    // Many flips hit data that is never read again, so a short run continues until it has seen a repair.
    const isDone = () =>
      outcomes.length >= numRuns && outcomes.some((outcome) => outcome.endsWith('repaired'))
    while (!isDone()) {
      outcomes.push(`${backend} ${await damage(victim, random)}`)
      const isTurnOver = outcomes.length % turn === 0 && !isDone()
      if (isTurnOver) backend = backend === 'file' ? 'lmdb' : 'file'
      if (isTurnOver || !victim.isRunning) victim = await cluster.replace(victim, backend)
    }
    load.abort()
    const history = await client

    const kinds = [...new Set(outcomes)].sort()
    const table = kinds.map((kind) => `${outcomes.filter((outcome) => outcome === kind).length} ${kind}\n`)
    process.stdout.write(`${protocol}, ${history.length} operations:\n${table.join('')}`)
    for (const member of healthy) expect(await insist(member, 'counts')).toEqual({ failed: 0, repaired: 0 })
    const digests = await Promise.all([...cluster.members].map((member) => insist(member, 'digest')))
    expect(digests).toEqual(Array(3).fill(digests[0]))
    expect(findViolation(history)).toBeUndefined()
    // Only the log itself, and the pages of LMDB, may need an operator.
    const needsOperator = kinds.filter((kind) => kind.includes('replaced'))
    expect(needsOperator.filter((kind) => !/^\w+ (segment|holdfast\.lock)|^lmdb /.test(kind))).toEqual([])
  })
})
