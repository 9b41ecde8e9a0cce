/**
 * Thirty clients in three processes share one lock while its holders and the other members are killed and
 * paused. HOLDFAST_SEED seeds the faults, but timing still varies between runs.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, onTestFinished, vi } from 'vitest'
import { SeededRandom } from '../../../failpoints/index.ts'
import { openLog } from '../../../src/storage/log/index.ts'
import { freeAddress, freePorts } from '../../support/free-ports.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { forEachProtocol } from '../engines/engine-test.ts'
import { MemberProcess } from '../member-process.ts'

const faults = ['pause the holder', 'kill the holder', 'pause another', 'kill another', 'kill all'] as const
const rounds = 2

/** A counter that rejects any token below the highest that it has seen. */
class FencedCounter {
  count = 0
  writes = 0
  lost = 0
  readonly rejected = new Set<number>()
  readonly violations: string[] = []
  /** Called once, while the next holder is between its read and its write. */
  onHeld: ((member: number) => void) | undefined
  readonly #granted = new Set<number>()
  #highest = 0

  answer(action: string, query: URLSearchParams): number {
    const field = (name: string): number => Number(query.get(name))
    const token = field('token')
    if (action === '/highest') return this.#highest
    if (action === '/read') this.#read(token, field('floor'), field('member'))
    if (action === '/write') this.#write(token, field('count'))
    if (action === '/lost') this.lost += 1
    if (action === '/succeeded' && this.rejected.has(token))
      this.violations.push(`withLock succeeded with token ${token}, although it had been superseded`)
    return this.count
  }

  #read(token: number, floor: number, member: number): void {
    if (this.#granted.has(token)) this.violations.push(`token ${token} was granted twice`)
    if (token <= floor)
      this.violations.push(`token ${token} was requested after token ${floor} had been used`)
    this.#granted.add(token)
    if (!this.#admit(token)) return
    this.onHeld?.(member)
    this.onHeld = undefined
  }

  #write(token: number, count: number): void {
    if (!this.#admit(token)) return
    this.count = count
    this.writes += 1
  }

  #admit(token: number): boolean {
    this.#highest = Math.max(this.#highest, token)
    if (token < this.#highest) this.rejected.add(token)
    return token === this.#highest
  }
}

async function serve(counter: FencedCounter): Promise<string> {
  const port = await freePorts(1)
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://localhost')
    response.setHeader('connection', 'close').end(`${counter.answer(pathname, searchParams)}`)
  })
  onTestFinished(() => void server.close())
  await once(server.listen(port, '127.0.0.1'), 'listening')
  return `http://127.0.0.1:${port}`
}

forEachProtocol((protocol, test) => {
  test('a fenced resource accepts no stale token from thirty lock clients', async () => {
    const seed = `HOLDFAST_SEED=${testSeed}`
    const random = new SeededRandom(testSeed, 'lock clients')
    const counter = new FencedCounter()
    const path = fileURLToPath(new URL('children/lock-clients.mjs', import.meta.url))
    const program = { path, env: { RESOURCE: await serve(counter) } }
    const members = { 1: await freeAddress(), 2: await freeAddress(), 3: await freeAddress() }
    const processes = Object.entries(members).map(([id, address]) => {
      const directory = join(temporaryDirectory(), id)
      openLog(directory, { create: true }).close()
      const member = new MemberProcess({ protocol, id: Number(id), directory, address, members, program })
      onTestFinished(() => member.kill())
      member.start()
      return member
    })
    async function progress(): Promise<void> {
      const target = counter.writes + random.integer(5, 20)
      const output = () => `${seed}\n${processes.map(({ stderr }) => stderr).join('')}`
      await vi.waitFor(() => expect(counter.writes, output()).toBeGreaterThan(target), 120_000)
    }

    await progress()
    for (const fault of Array.from({ length: rounds }, () => random.shuffled(faults)).flat()) {
      const victims = await new Promise<MemberProcess[]>((resolve) => {
        counter.onHeld = (holder) => {
          const id = fault.endsWith('holder') ? holder : ((holder + random.integer(0, 1)) % 3) + 1
          const chosen = processes.filter(({ options }) => fault === 'kill all' || options.id === id)
          for (const victim of chosen) victim.signal(fault.startsWith('pause') ? 'SIGSTOP' : 'SIGKILL')
          resolve(chosen)
        }
      })
      if (fault !== 'kill all') await progress()
      const rejectedBefore = counter.rejected.size
      for (const victim of victims) {
        if (victim.isStopped) victim.signal('SIGCONT')
        else await victim.exited.then(() => victim.start())
      }
      // The paused holder must be fenced off when it continues.
      if (fault === 'pause the holder')
        await vi.waitFor(() => expect(counter.rejected.size, seed).toBeGreaterThan(rejectedBefore), 120_000)
      await progress()
    }

    const { count, writes, lost, rejected, violations } = counter
    process.stdout.write(`${seed}: ${writes} writes, ${lost} locks lost, ${rejected.size} tokens rejected\n`)
    expect(violations, seed).toEqual([])
    expect(count, `${seed}: an increment was lost`).toBe(writes)
    expect(processes.filter(({ isRunning }) => !isRunning).map(({ stderr }) => stderr)).toEqual([])
  })
})
