// An on-disk state machine for SQLite, under an Applier or a member of the cluster. The database stores its
// applied position in the same transaction as each batch, so a restarted node resumes from there instead of
// rebuilding the database. docs/own-database.md explains each step.
import { once } from 'node:events'
import fs from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { dirname, resolve } from 'node:path'
import { inspect } from 'node:util'
import { Worker } from 'node:worker_threads'
import { crc32 } from 'node:zlib'
import Database from 'better-sqlite3'
import { createCborCodec } from 'holdfast'
import type { CommittedCommand, Position, StateMachine, StoredPosition } from 'holdfast/state-machine'

type Args = Readonly<Record<string, unknown>>
type Procedure = (database: Database.Database, args: Args, at: Position) => unknown
export type Call = { readonly procedure: string; readonly args: Args }
type LoggedCall = Call & { readonly schemaChecksum?: number }
type Result = { readonly value?: unknown; readonly error?: string }

export interface Application {
  /** SQL that creates the tables of an empty database, other than `applied`. It can never change. */
  readonly schema: string
  /**
   * The command `{ procedure, args }` runs one of these atomically. They must be synchronous and deterministic: use
   * `at.time` instead of `datetime('now')`, and no `random()`. A batch is one transaction, so do not use `ROLLBACK`
   * clauses or deferred constraints.
   */
  readonly procedures: Readonly<Record<string, Procedure>>
}

/** SQLite would create a database that every user can read. Its other files get the mode of the database. */
const onlyForOwner = { mode: 0o600 }
const cbor = createCborCodec<LoggedCall>()
const library = createRequire(import.meta.url).resolve('better-sqlite3')

export class SqliteMachine implements StateMachine<Call, Result> {
  readonly #path: string
  readonly #schema: string
  readonly #schemaChecksum: number
  readonly #procedures: Map<string, Procedure>
  #database: Database.Database | undefined

  constructor(path: string, { schema, procedures }: Application) {
    this.#path = resolve(path)
    this.#schema = schema
    this.#procedures = new Map(Object.entries(procedures))
    this.#schemaChecksum = crc32(schema)
  }

  /** The connection, for reads. A restore replaces it, so keep neither it nor a statement across an `await`. */
  get database(): Database.Database {
    if (this.#database?.open) return this.#database
    throw new Error(`${this.#path} is not open: open the applier or the member first`)
  }

  readonly codec = {
    encode: (call: Call) => {
      this.#procedureOf(call)
      // A node that starts empty has no other way to notice that its schema differs.
      return cbor.encode({ ...call, schemaChecksum: this.#schemaChecksum })
    },
    decode: (bytes: Uint8Array) => cbor.decode(bytes),
  }

  readonly disk = {
    open: () => this.#connect(),
    flush: () => {
      const [{ busy }] = this.database.pragma('wal_checkpoint(FULL)') as [{ busy: number }]
      if (busy) throw new Error(`Cannot sync ${this.#path}: close the other connections to it`)
    },
    close: () => void this.#database?.close(),
  }

  applyBatch(commands: readonly CommittedCommand<Call>[], { index, term, time }: Position) {
    const { database } = this
    // Outside a batch the connection is read-only, because the other nodes would lack any change.
    database.pragma('query_only = OFF')
    try {
      return database.transaction(() => {
        database.prepare('UPDATE applied SET "index" = ?, term = ?, time = ?').run(index, term, time)
        if (commands[0]) this.#checkSchemaOfLog(commands[0])
        return commands.map(({ command, ...at }) => this.#call(command, at))
      })()
    } finally {
      database.pragma('query_only = ON')
    }
  }

  async snapshot() {
    const copy = `${this.#path}.outgoing`
    await rm(copy, { force: true })
    await writeFile(copy, '', onlyForOwner)
    // The file of a live database is no snapshot: its latest rows are only in the write-ahead log.
    await this.database.backup(copy)
    // A backup copies damaged pages too, and as a snapshot it would bring them to healthy nodes.
    const checked = checkPages(copy)
    async function* read() {
      const result = await checked
      if (result !== 'ok')
        throw new Error(`${copy} fails SQLite's check, so it cannot be a snapshot: ${result}`)
      yield* fs.createReadStream(copy)
    }
    return { data: read(), isPinned: true, release: () => checked.then(() => rm(copy)) }
  }

  /** The image includes its applied position, so one rename replaces both atomically. */
  async restore(data: AsyncIterable<Uint8Array>) {
    const copy = `${this.#path}.incoming`
    await writeFile(copy, data, { ...onlyForOwner, flush: true })
    // The rest blocks, so that no read finds the database closed. Remove the old write-ahead log durably
    // first, or SQLite could replay it into the new file.
    this.database.exec('PRAGMA query_only = OFF; PRAGMA journal_mode = DELETE')
    this.database.close()
    syncDirectory(dirname(this.#path))
    fs.renameSync(copy, this.#path)
    syncDirectory(dirname(this.#path))
    this.#connect()
  }

  #connect(): StoredPosition {
    makeDirectory(dirname(this.#path))
    fs.appendFileSync(this.#path, '', onlyForOwner)
    const database = new Database(this.#path)
    this.#database = database
    try {
      database.pragma('journal_mode = WAL')
      // Commits need no fsync, because the node replays lost ones from its log.
      database.pragma('synchronous = NORMAL')
      const position = database.transaction(() => this.#readPosition())()
      database.pragma('query_only = ON')
      return position
    } catch (error) {
      database.close()
      throw Object.assign(error as Error, {
        message: `Cannot open ${this.#path}: ${(error as Error).message}`,
      })
    }
  }

  /** Creates the tables of a new database first. */
  #readPosition(): StoredPosition {
    const { database } = this
    if (!database.prepare("SELECT 1 FROM sqlite_schema WHERE name = 'applied'").get()) {
      database.exec('CREATE TABLE applied ("index", term, time, schema, hasCommands)')
      database.prepare('INSERT INTO applied VALUES (0, 0, 0, ?, FALSE)').run(this.#schema)
      database.exec(this.#schema)
    }
    if (database.prepare('SELECT schema FROM applied').pluck().get() !== this.#schema)
      throw new Error(
        'it was created with another schema. Use that one, and change the tables in a procedure',
      )
    return database.prepare('SELECT "index", term, time FROM applied').get() as StoredPosition
  }

  /** In a committed command, an unknown name stops this node until it is upgraded, because its peers may know it. */
  #procedureOf({ procedure }: Call): Procedure {
    const run = this.#procedures.get(procedure)
    if (run !== undefined) return run
    throw new Error(`Unknown procedure ${inspect(procedure)}. Check the name, or deploy it on this node`)
  }

  /** The first command of the log decides its schema. A node with another one must not get past that command. */
  #checkSchemaOfLog({ command, index }: CommittedCommand<LoggedCall>) {
    const { changes } = this.database
      .prepare('UPDATE applied SET hasCommands = TRUE WHERE NOT hasCommands')
      .run()
    if (changes > 0 && command.schemaChecksum !== this.#schemaChecksum)
      throw new Error(
        `Entry ${index} is for another schema. Give this node the one that the log began with. Then delete ` +
          `${this.#path}, or replace the node if it has a snapshot, as each founder of a cluster has`,
      )
  }

  #call(call: LoggedCall, at: Position): Result {
    // This node has the schema of the log, so the proposer is wrong. To throw would stop every node for good.
    if (call.schemaChecksum !== this.#schemaChecksum)
      return { error: 'The node that proposed this command has another schema. Give it the one of its peers' }
    const run = this.#procedureOf(call)
    try {
      // A nested transaction is a savepoint, so a rejected command does not undo the rest of its batch.
      return { value: this.database.transaction(() => muteRejection(run(this.database, call.args, at)))() }
    } catch (error) {
      // Throwing for a bad command would stop every node at every start. A local fault, such as a full
      // disk, must stop this node, and so must an error that has rolled back the entire batch.
      if (isLocalFault(error) || !this.database.inTransaction) throw error
      return { error: error instanceof Error ? error.message || error.name : inspect(error) }
    }
  }
}

/** A transaction refuses a promise. The rest of that procedure then fails, which must not end the process. */
function muteRejection(value: unknown): unknown {
  if (value instanceof Promise) value.catch(() => undefined)
  return value
}

/** Returns whether an error depends on this node, and not only on the command and the data. */
function isLocalFault(error: unknown): boolean {
  if (error instanceof Database.SqliteError)
    return !/^SQLITE_(CONSTRAINT|ERROR$|ERROR_MISSING_COLLSEQ|MISMATCH|RANGE|TOOBIG)/.test(error.code)
  return error instanceof Error && ('syscall' in error || isLocalFault(error.cause))
}

/** Resolves to "ok", or to what is wrong. The check reads the whole database, so it gets a thread of its own. */
async function checkPages(path: string): Promise<string> {
  const program = `
    const { parentPort, workerData: { library, path } } = require('node:worker_threads')
    const database = new (require(library))(path)
    let result
    try { result = database.pragma('quick_check(1)', { simple: true }) } catch (error) { result = error.message }
    database.close()
    parentPort.postMessage(result)`
  try {
    const worker = new Worker(program, { eval: true, execArgv: [], workerData: { library, path } })
    return (await once(worker, 'message'))[0]
  } catch (error) {
    return inspect(error)
  }
}

function makeDirectory(path: string) {
  if (fs.existsSync(path)) return
  makeDirectory(dirname(path))
  fs.mkdirSync(path, { recursive: true, mode: 0o700 })
  syncDirectory(dirname(path))
}

function syncDirectory(path: string) {
  // Node.js cannot sync a directory on Windows.
  if (process.platform === 'win32') return
  const descriptor = fs.openSync(path, 'r')
  try {
    fs.fsyncSync(descriptor)
  } finally {
    fs.closeSync(descriptor)
  }
}
