// An on-disk state machine for SQLite, under an Applier or a member of the cluster. The database stores its
// applied position in the same transaction as each batch, so a restarted node resumes from there instead of
// rebuilding the database. docs/own-database.md explains each step.
import { appendFileSync, createReadStream, mkdirSync } from 'node:fs'
import { open, rename, rm, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { inspect } from 'node:util'
import Database from 'better-sqlite3'
import type { CommittedCommand, Position, StateMachine, StoredPosition } from 'holdfast/state-machine'

type Args = Readonly<Record<string, unknown>>
type Procedure = (database: Database.Database, args: Args, at: Position) => unknown
export type Call = { readonly procedure: string; readonly args: Args }
type Result = { readonly value?: unknown; readonly error?: string }

/** SQLite would create a database that every user can read. Its other files get the mode of the database. */
const onlyForOwner = { mode: 0o600 }

export interface Application {
  /** SQL that creates the tables of an empty database. */
  readonly schema: string
  /**
   * The command `{ procedure, args }` runs one of these atomically. They must be deterministic: use `at.time`
   * instead of `datetime('now')`, and no `random()`. A batch is one transaction, so do not use `ROLLBACK`
   * clauses or deferred constraints.
   */
  readonly procedures: Readonly<Record<string, Procedure>>
}

/** Codes of errors that depend only on the command and the data. Errors thrown by JavaScript have none. */
const deterministicCodes = /^$|^SQLITE_(CONSTRAINT|ERROR$|MISMATCH|RANGE|TOOBIG)/

export class SqliteMachine implements StateMachine<Call, Result> {
  readonly #path: string
  readonly #schema: string
  readonly #procedures: Map<string, Procedure>
  #database: Database.Database | undefined

  constructor(path: string, { schema, procedures }: Application) {
    this.#path = path
    this.#schema = schema
    this.#procedures = new Map(Object.entries(procedures))
  }

  /** The connection, for reads. A restore replaces it, so keep neither it nor a statement across an `await`. */
  get database(): Database.Database {
    if (this.#database === undefined)
      throw new Error(`${this.#path} is not open: open the applier or the member first`)
    return this.#database
  }

  disk = {
    open: () => {
      this.#connect()
      return this.database.prepare('SELECT "index", term, time FROM applied').get() as StoredPosition
    },
    flush: () => {
      const [{ busy }] = this.database.pragma('wal_checkpoint(FULL)') as [{ busy: number }]
      if (busy) throw new Error(`Cannot sync ${this.#path}: close the other connections to it`)
    },
    close: () => void this.database.close(),
  }

  applyBatch(commands: readonly CommittedCommand<Call>[], { index, term, time }: Position) {
    return this.database.transaction(() => {
      this.database.prepare('UPDATE applied SET "index" = ?, term = ?, time = ?').run(index, term, time)
      return commands.map(({ command, ...at }) => this.#call(command ?? {}, at))
    })()
  }

  async snapshot() {
    const copy = `${this.#path}.outgoing`
    await rm(copy, { force: true })
    await writeFile(copy, '', onlyForOwner)
    // The file of a live database is no snapshot: its latest rows are only in the write-ahead log.
    await this.database.backup(copy)
    return {
      data: { [Symbol.asyncIterator]: () => createReadStream(copy)[Symbol.asyncIterator]() },
      isPinned: true,
      release: () => rm(copy),
    }
  }

  /** The image includes its applied position, so one rename replaces both atomically. */
  async restore(data: AsyncIterable<Uint8Array>) {
    const copy = `${this.#path}.incoming`
    await writeFile(copy, data, onlyForOwner)
    await fsync(copy, 'r+')
    // Remove the old write-ahead log durably first, or SQLite could replay it into the new file.
    this.database.pragma('journal_mode = DELETE')
    this.database.close()
    await this.#syncDirectory()
    await rename(copy, this.#path)
    await this.#syncDirectory()
    this.#connect()
  }

  async #syncDirectory() {
    // Node.js cannot sync a directory on Windows.
    if (process.platform !== 'win32') await fsync(dirname(this.#path), 'r')
  }

  #connect() {
    mkdirSync(dirname(this.#path), { recursive: true, mode: 0o700 })
    appendFileSync(this.#path, '', onlyForOwner)
    const database = new Database(this.#path)
    this.#database = database
    database.pragma('journal_mode = WAL')
    // Commits need no fsync, because the node replays lost ones from its log.
    database.pragma('synchronous = NORMAL')
    if (database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'applied'").get()) return
    database.transaction(() => {
      database.exec('CREATE TABLE applied AS SELECT 0 AS "index", 0 AS term, 0 AS time')
      database.exec(this.#schema)
    })()
  }

  #call({ procedure, args }: Call, at: Position): Result {
    const run = this.#procedures.get(procedure)
    if (run === undefined) return { error: `Unknown procedure: ${inspect(procedure)}` }
    try {
      // A nested transaction is a savepoint, so a rejected command does not undo the rest of its batch.
      return { value: this.database.transaction(run)(this.database, args, at) }
    } catch (error) {
      const { code = '', message } = error as NodeJS.ErrnoException
      // Throwing for a bad command would stop every node at every start. A local fault, such as a full
      // disk, must stop this node, and so must an error that has rolled back the entire batch.
      if (this.database.inTransaction && deterministicCodes.test(code)) return { error: message }
      throw error
    }
  }
}

async function fsync(path: string, flags: string) {
  const file = await open(path, flags)
  await file.sync().finally(() => file.close())
}
