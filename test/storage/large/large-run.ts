/**
 * Runs real stores in a worker process. First they get an uneven load and a full disk. Then they grow to the size that
 * the docs recommend them for, and the run uses the tools, fills the disk again and kills the worker. It checks the size
 * on disk after each round, and every acknowledged write after each restart.
 */
import assert from 'node:assert/strict'
import { type ChildProcess, execFile } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, rmSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { promisify } from 'node:util'
import { onTestFinished } from 'vitest'
import { Draw, seeded } from '../../../conformance/src/core/draw.ts'
import { startWatchdog } from '../../../conformance/src/core/watchdog.ts'
import { Path } from '../../../src/base/files/index.ts'
import { root } from '../../support/document-examples.ts'
import type { SourceEdit } from '../../support/mutation.ts'
import { type Program, prepareProgram } from '../../support/program.ts'
import { testSeed } from '../../support/property-parameters.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { canMountExt4, fillUp, mountExt4 } from '../../support/tmpfs.ts'
import { bytesOf, LiveData, type SizeClass, type StoreKind, type Write } from './expected.ts'
import type { History, Message, Outcome, Request } from './worker.ts'
import type { Round, Shape, Workload } from './workloads.ts'

export interface LargeRunOptions {
  readonly kind: StoreKind
  readonly workload: (draw: Draw) => Workload
  /** The states to reach, besides those of every run. */
  readonly states: readonly string[]
  /** How often each fault occurs at least. Default: once. */
  readonly passes?: number
  /** The files of each directory may take `multiple` times the peak of the live data, plus `fixedBytes`. */
  readonly space: { readonly multiple: number; readonly fixedBytes: number }
  /** Bugs to plant. */
  readonly edits?: readonly SourceEdit[]
  /** Whether the bugs are in the space accounting. On a full disk, any write may then fail with a typed error. */
  readonly hasWrongEstimates?: boolean
}

/** Without a file system of its own, a run cannot fill the disk. */
export const canFillDisk = canMountExt4()
/** Generous, because it only ends the search for a state that the run never reaches. */
const maxExtraPasses = 20
/** Generous, because it only ends a request that hangs, as one can in a damaged LMDB file. */
const requestTimeoutSeconds = 600

class Worker {
  readonly #child: ChildProcess
  readonly #lines: AsyncIterator<string>
  readonly #closed: Promise<unknown[]>
  #errors = ''

  constructor(child: ChildProcess) {
    this.#child = child
    this.#lines = createInterface({ input: child.stdio[3] as Readable })[Symbol.asyncIterator]()
    this.#closed = once(child, 'close')
    child.stderr?.on('data', (text) => {
      this.#errors = `${this.#errors}${text}`.slice(-3000)
    })
    // The end of the messages reports a worker that has died.
    child.stdin?.on('error', () => undefined)
  }

  /** Yields the messages until the request is done, or the worker has been killed. */
  async *ask(request: Request): AsyncGenerator<Message> {
    this.#child.stdin?.write(`${JSON.stringify(request)}\n`)
    const stopWatchdog = startWatchdog(requestTimeoutSeconds, () => this.#child.kill('SIGALRM'))
    try {
      for (let line = await this.#lines.next(); line.done !== true; line = await this.#lines.next()) {
        const message = JSON.parse(line.value) as Message
        if (message.kind === 'done') return
        yield message
      }
    } finally {
      stopWatchdog()
    }
    const [code, signal] = await this.#closed
    assert(signal !== 'SIGALRM', `The worker hung in "${request.kind}":\n${this.#errors}`)
    assert(
      signal === 'SIGKILL',
      `The worker ended with ${signal ?? code} in "${request.kind}":\n${this.#errors}`,
    )
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#closed
  }
}

class LargeRun {
  readonly #options: LargeRunOptions
  readonly #program: Program
  readonly #volume = canFillDisk ? mountExt4(16) : temporaryDirectory()
  readonly #directory = join(this.#volume, 'stores')
  readonly #draw = new Draw(seeded(testSeed))
  readonly #workload: Workload
  readonly #histories = new Map<string, History>()
  /** By directory. Each journal has its own. */
  readonly #live = new Map<string, LiveData>()
  readonly #unreached: Set<string>
  #worker: Worker
  #filler: string | undefined
  #roundMs = 0

  constructor(options: LargeRunOptions, program: Program) {
    this.#options = options
    this.#program = program
    this.#workload = options.workload(this.#draw)
    this.#unreached = new Set([
      'a value of 1 byte',
      'a value of several MiB',
      'a kill during a write',
      'a write beside inspect',
      'a write beside verify --external-state',
      ...(canFillDisk ? ['an error on a full disk'] : []),
      ...(options.kind.startsWith('LMDB') ? ['a pinned file that grows'] : []),
      ...options.states,
    ])
    this.#worker = this.#spawn('create')
    onTestFinished(() => this.#worker.kill())
  }

  async run(): Promise<void> {
    const { kind, passes = 1 } = this.#options
    // The worker answers once it has created the store. After an earlier kill, there would be none to open.
    await this.#write([])
    for (const round of this.#workload.bursts(this.#histories)) await this.#write(round)
    if (canFillDisk && !this.#options.hasWrongEstimates && !kind.endsWith('state'))
      await this.#outlastFullDisk()
    const killedRound = this.#draw.below(10)
    for (let at = 0, round = this.#grow(); round.length > 0; at++, round = this.#grow())
      await (at === killedRound ? this.#kill(round) : this.#write(round))
    const faults = [
      () => this.#kill(this.#next()),
      () => this.#runTool('inspect'),
      () => this.#runTool('verify --external-state'),
      ...(canFillDisk ? [() => this.#fillDisk()] : []),
    ]
    for (let pass = 0; pass < passes || this.#unreached.size > 0; pass++) {
      assert(pass < passes + maxExtraPasses, `The run never reached: ${[...this.#unreached].join(', ')}`)
      for (const remaining = [...faults]; remaining.length > 0;) {
        for (let count = 0; count < 8; count++) await this.#write(this.#next())
        await remaining.splice(this.#draw.below(remaining.length), 1)[0]?.()
      }
      // Last, because it leaves more free pages than the other faults could use up quickly.
      if (kind.startsWith('LMDB')) await this.#pin()
      await this.#close()
    }
  }

  #grow(): Round {
    return this.#workload.grow(this.#histories)
  }

  #next(shape: Shape = {}): Round {
    return this.#workload.next(this.#histories, shape)
  }

  /** Returns the outcomes. A write that a kill has interrupted has none. */
  async #write(round: Round): Promise<Outcome[]> {
    for (const [name, write] of round) {
      const history = this.#histories.get(name) ?? { writes: [], acknowledged: 0 }
      this.#histories.set(name, history)
      history.writes.push(write)
    }
    const startedAt = performance.now()
    const outcomes: Outcome[] = []
    for await (const message of this.#worker.ask({ kind: 'write', writes: round })) {
      assert(message.kind === 'written')
      this.#record(message.name, message.outcome, message.error)
      outcomes.push(message.outcome)
    }
    this.#roundMs = performance.now() - startedAt
    if (outcomes.length === round.length)
      for (const directory of new Set(round.map(([name]) => this.#directoryOf(name))))
        this.#checkSize(directory)
    return outcomes
  }

  #directoryOf(name: string): string {
    return this.#options.kind === 'journals' ? join(this.#directory, name) : this.#directory
  }

  #addToLiveData(name: string, write: Write): void {
    const directory = this.#directoryOf(name)
    const live = this.#live.get(directory) ?? new LiveData()
    this.#live.set(directory, live)
    live.apply(name, write)
  }

  #checkSize(directory: string): void {
    const { multiple, fixedBytes } = this.#options.space
    const [bytes, peakBytes] = [sizeOfFiles(directory), this.#live.get(directory)?.peakBytes ?? 0]
    const [found, peak, fixed] = [bytes, peakBytes, fixedBytes].map((size) => Math.round(size / 2 ** 20))
    assert(
      bytes <= multiple * peakBytes + fixedBytes,
      `The files take ${found} MiB, expected at most ${multiple} times the peak of ${peak} MiB of live data, plus ${fixed} MiB`,
    )
  }

  #record(name: string, outcome: Outcome, error: string | undefined): void {
    const history = this.#histories.get(name) as History
    const write = history.writes.at(-1) as Write
    const isFull = this.#filler !== undefined
    if (outcome === 'durable' || outcome === 'visible') this.#addToLiveData(name, write)
    if (outcome === 'durable') {
      history.acknowledged = history.writes.length
      this.#unreached.delete(isFull ? `${write.kind} on a full disk` : write.kind)
      if (['append', 'replace', 'put'].includes(write.kind)) {
        const { length } = bytesOf(name, write.from, write.generation)
        if (length === 1) this.#unreached.delete('a value of 1 byte')
        if (length > 2 * 2 ** 20) this.#unreached.delete('a value of several MiB')
      }
    } else if (outcome !== 'visible') {
      const { kind, hasWrongEstimates } = this.#options
      const isEssential = ['vote', 'trim', 'retire'].includes(write.kind)
      // Journals do not know of each other, so one can take the space that another has counted on.
      const isAllowed = hasWrongEstimates || (outcome === 'failed' ? kind === 'journals' : !isEssential)
      assert(
        isFull && isAllowed,
        `${write.kind} in ${name} failed${isFull ? ' on a full disk' : ''}: ${error}`,
      )
      if (outcome === 'rejected') history.writes.pop()
      else this.#unreached.delete('a write in doubt')
      this.#unreached.delete('an error on a full disk')
    }
  }

  async #kill(round: Round): Promise<void> {
    const worker = this.#worker
    const timer = setTimeout(() => void worker.kill(), (this.#roundMs * this.#draw.below(100)) / 100)
    let outcomes = await this.#write(round)
    // Keep writing until the kill, so that it does not find the worker idle.
    while (outcomes.length === round.length && !outcomes.includes('failed')) {
      round = this.#next()
      outcomes = await this.#write(round)
    }
    clearTimeout(timer)
    if (outcomes.length < round.length) this.#unreached.delete('a kill during a write')
    await this.#restart()
  }

  async #close(): Promise<void> {
    for await (const message of this.#worker.ask({ kind: 'close' }))
      if (message.kind === 'tree') this.#unreached.delete(`a tree of ${message.levels} levels`)
    await this.#restart()
  }

  async #runTool(command: string): Promise<void> {
    let isRunning = true
    const tool = promisify(execFile)(
      process.execPath,
      [join(root, 'dist/src/cli/main.js'), ...command.split(' '), this.#directory],
      { maxBuffer: 2 ** 26 },
    )
      .then(
        () => undefined,
        ({ code, stdout, stderr }) => `exit code ${code}\n${stdout.replace(/^ok.*\n/gm, '')}${stderr}`,
      )
      .finally(() => {
        isRunning = false
      })
    // The stores keep every page and file that the tool has pinned, so the rounds need a limit.
    for (let count = 0; isRunning && count < 25; count++) {
      await this.#write(this.#next())
      if (isRunning) this.#unreached.delete(`a write beside ${command}`)
    }
    assert.equal(await tool, undefined, `${command} must succeed`)
  }

  /**
   * Pins the data file as a slow tool does, so that LMDB reuses no page. Free pages and preallocated space hide
   * any mistake about the size of the file, so this continues until they are used up and the file keeps growing.
   */
  async #pin(): Promise<void> {
    const names = readdirSync(this.#directory, { recursive: true, encoding: 'utf8' })
    const file = new Path(join(this.#directory, names.find((name) => name.endsWith('data.mdb')) ?? '')).open(
      'read',
    )
    try {
      assert(file.tryLock('shared'))
      for (let grown = 0, count = 0; grown < 10 && count < 100; count++) {
        const { size } = file.statSync()
        await this.#write(this.#next({ isWide: true }))
        if (file.statSync().size > size && ++grown === 10) this.#unreached.delete('a pinned file that grows')
      }
    } finally {
      file.closeSync()
    }
  }

  /** The disk stays full, and only the logs themselves can free space. */
  async #outlastFullDisk(): Promise<void> {
    const write = async (...shape: [kind: NonNullable<Shape['kind']>, size?: SizeClass, bytes?: number]) => {
      const outcomes = await this.#write(this.#workload.everywhere(this.#histories, ...shape))
      if (outcomes.includes('failed')) await this.#restart()
      return outcomes
    }
    // Entries left by the last burst would let the compactions below free space, and the disk would not stay full.
    await write('trim')
    // The trim below frees at least this much, in addition to what the stores hold without need.
    for (const size of [1, 2, 3, 4] as const) await write('append', size, 16 * 2 ** 20)
    this.#filler = fillUp(this.#volume)
    // Large entries first, so that small ones take what remains.
    for (const size of [4, 3, 2] as const)
      for (
        let count = 0;
        count < 200 && (await write('append', size, 8 * 2 ** 20)).includes('durable');
        count++
      );
    for (const kind of ['compact', 'vote', 'compact', 'vote'] as const) await write(kind)
    await this.#restart()
    for (const kind of ['vote', 'trim'] as const) await write(kind)
    for (let count = 0; count < 3; count++)
      for (const size of [0, 1, 2, 3, 4] as const) {
        const outcomes = await write('append', size, 2 * 2 ** 20)
        const refused = outcomes.filter((outcome) => outcome !== 'durable').length
        assert(
          refused === 0,
          `After a trim on a full disk, ${refused} of ${outcomes.length} appends of size class ${size} failed`,
        )
        await write('trim')
      }
    this.#freeDisk()
  }

  async #fillDisk(): Promise<void> {
    this.#filler = fillUp(this.#volume)
    // The stores may have much free space of their own, which appends must use up first.
    let outcomes: Outcome[] = []
    for (
      let count = 0;
      count < 200 && !outcomes.includes('failed') && !outcomes.includes('rejected');
      count++
    )
      outcomes = await this.#write(this.#next({ kind: 'append', isHeavy: count % 4 > 0 }))
    for (const kind of ['vote', 'trim', 'append', 'vote', ...Array(8)]) {
      if (outcomes.includes('failed')) break
      outcomes = await this.#write(this.#next({ kind }))
    }
    if (this.#options.hasWrongEstimates) this.#freeDisk()
    await (outcomes.includes('failed') ? this.#restart() : this.#kill(this.#next()))
    this.#freeDisk()
  }

  #freeDisk(): void {
    if (this.#filler !== undefined) rmSync(this.#filler)
    this.#filler = undefined
  }

  async #restart(): Promise<void> {
    await this.#worker.kill()
    this.#worker = this.#spawn('open')
    for await (const message of this.#worker.ask({ kind: 'recover', histories: [...this.#histories] })) {
      assert(message.kind === 'recovered')
      const history = this.#histories.get(message.name) as History
      for (const write of history.writes.slice(history.acknowledged, message.writes))
        this.#addToLiveData(message.name, write)
      // What a restart has shown must not disappear later.
      history.writes.length = history.acknowledged = message.writes
    }
  }

  #spawn(mode: 'create' | 'open'): Worker {
    return new Worker(this.#program.spawn([this.#options.kind, this.#directory, mode]))
  }
}

/** The stores may be deleting files meanwhile. */
function sizeOfFiles(directory: string): number {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
  return names.reduce(
    (sum, name) => sum + (statSync(join(directory, name), { throwIfNoEntry: false })?.size ?? 0),
    0,
  )
}

export async function runLarge(options: LargeRunOptions): Promise<void> {
  const program = await prepareProgram(
    ['test/storage/large/worker.ts', 'test/storage/large/expected.ts'],
    options.edits,
  )
  await new LargeRun(options, program).run().catch((error) => {
    error.message = `With HOLDFAST_SEED=${testSeed}: ${error.message}`
    throw error
  })
}
