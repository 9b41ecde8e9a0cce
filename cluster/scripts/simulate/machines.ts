/** The state machines that the long simulation runs. */
import { json } from 'node:stream/consumers'
import type { FileSystem, OpenFile, OpenMode } from 'holdfast'
import { type Command, FileStateMachine } from 'holdfast/kv'
import type { CommittedCommand, Position } from 'holdfast/state-machine'
import { type MachineContext, type SimulateOptions, type SimulationReport, simulate } from 'holdfast-cluster'

type Posting = { readonly account: number; readonly note: string }
export type RunOptions = Omit<SimulateOptions<unknown, never>, 'machine' | 'commands' | 'observe'>

/** Every result depends on all earlier commands, so that a lost or repeated one cannot stay hidden. */
class Ledger {
  state = { checksum: 0, notes: {} as Record<number, string> }

  apply({ account, note }: Posting, { time }: Position) {
    this.state.notes[account] = note
    this.state.checksum = (this.state.checksum * 31 + note.length + time) % 1_000_003
    return this.state.checksum
  }

  checksum() {
    return this.state.checksum
  }

  save() {
    return [Buffer.from(JSON.stringify(this.state))]
  }

  async load(data: AsyncIterable<Uint8Array>) {
    this.state = (await json(data)) as Ledger['state']
  }
}

/** Flushes as little as the contract allows, so that a power failure takes it back to any earlier batch. */
class DiskLedger extends Ledger {
  #position = { index: 0, term: 0, time: 0 }
  readonly #fileSystem: FileSystem
  readonly #directory: string

  constructor({ fileSystem, directory }: MachineContext) {
    super()
    this.#fileSystem = fileSystem
    this.#directory = directory
  }

  disk = {
    open: async () => {
      // After a disk error the same machine is opened again, so forget what is in memory.
      this.state = new Ledger().state
      this.#position = { index: 0, term: 0, time: 0 }
      const stats = this.#fileSystem.statSync(`${this.#directory}/ledger`)
      if (stats === undefined) return this.#position
      const bytes = Buffer.alloc(stats.size)
      await this.#withFile('ledger', 'read', (file) => file.read(bytes, 0))
      ;[this.#position, this.state] = JSON.parse(bytes.toString())
      return this.#position
    },
    flush: async () => {
      await this.#write()
      await this.#withFile('.', 'directory', (file) => file.flush())
    },
    close: () => undefined,
  }

  async applyBatch(commands: readonly CommittedCommand<Posting>[], through: Position) {
    const results = commands.map((at) => this.apply(at.command, at))
    this.#position = through
    if (through.index % 4 === 0) await this.#write()
    return results
  }

  snapshot() {
    return { data: this.save() }
  }

  async restore(data: AsyncIterable<Uint8Array>, at: Position) {
    await this.load(data)
    this.#position = at
    await this.disk.flush()
  }

  async #write() {
    const next = `${this.#directory}/next`
    if (this.#fileSystem.statSync(next)) this.#fileSystem.unlinkSync(next)
    await this.#withFile('next', 'create-new', (file) => {
      file.writeSync(Buffer.from(JSON.stringify([this.#position, this.state])), 0)
      return file.flush()
    })
    this.#fileSystem.renameSync(next, `${this.#directory}/ledger`)
  }

  async #withFile(name: string, mode: OpenMode, use: (file: OpenFile) => Promise<unknown>) {
    const file = this.#fileSystem.openSync(`${this.#directory}/${name}`, mode)
    try {
      await use(file)
    } finally {
      file.closeSync()
    }
  }
}

const ledger = {
  commands: (random: () => number) => ({
    account: Math.floor(random() * 5),
    note: '€'.repeat(random() * 60),
  }),
  observe: ({ state }: Ledger) => state,
}

function keyValueCommand(random: () => number): Command {
  const pick = <T>(...items: T[]) => items[Math.floor(random() * items.length)] as T
  const key = Buffer.from(pick('a', 'b', 'c', 'd'))
  const pickValue = () => Buffer.from(pick('x', 'y'.repeat(200)))
  const [value, expected] = [pickValue(), pickValue()]
  const ttlMs = pick(100, 1000, 10_000)
  return pick<Command>(
    { kind: 'put', key, value },
    { kind: 'put', key, value, ttlMs },
    { kind: 'cas', key, expected: pick(null, expected), value, ttlMs },
    { kind: 'touch', key, ttlMs },
    { kind: 'delete', key },
  )
}

export const machines: Record<string, (options: RunOptions) => Promise<SimulationReport>> = {
  memory: (options) => simulate({ ...options, ...ledger, machine: () => new Ledger() }),
  disk: (options) => simulate({ ...options, ...ledger, machine: (context) => new DiskLedger(context) }),
  kv: (options) =>
    simulate({
      ...options,
      machine: ({ directory, fileSystem }) =>
        new FileStateMachine(directory, { fileSystem, segmentBytes: 8192 }),
      commands: keyValueCommand,
      observe: (store) => store.digest({ deep: true }),
    }),
}
