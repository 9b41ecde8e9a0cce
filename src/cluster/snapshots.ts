/** Snapshots of a member: taken of the user's state and of what goes with it, sent to members that are far behind, and received. */
import { once } from 'node:events'
import { SnapshotError } from '../base/index.ts'
import { createCborCodec, encodeFields, FieldReader } from '../codec/index.ts'
import type { RaftStorage, SnapshotInfo, SnapshotWriter } from '../raft/index.ts'
import type { IncomingSnapshot } from '../transport/index.ts'
import type { Machine } from './machine.ts'
import { PrefixReader } from './prefix-reader.ts'
import { Sessions, type SessionsRecord } from './sessions.ts'

const blockBytes = 256 * 1024
const sessionsCodec = createCborCodec<SessionsRecord>()

/** Writes a snapshot: the length of the sessions, the sessions, and the state. Durable when it resolves. */
export async function writeSnapshot(
  writer: SnapshotWriter,
  sessions: SessionsRecord,
  state: Iterable<Uint8Array> | AsyncIterable<Uint8Array>,
): Promise<SnapshotInfo> {
  try {
    writer.write(encodeFields([sessionsCodec.encode(sessions)]))
    for await (const chunk of state) if (!writer.write(chunk)) await once(writer, 'drain')
    return await writer.finish()
  } catch (error) {
    await writer.abort()
    throw error
  }
}

/** Has `machine` load a snapshot. Returns the sessions. */
export async function loadSnapshot(
  storage: RaftStorage,
  { id }: SnapshotInfo,
  machine: Pick<Machine<never, unknown>, 'load'>,
): Promise<Sessions> {
  const data = new PrefixReader(storage.snapshots.open(id))
  const readHeader = async (bytes: number): Promise<Uint8Array> => {
    const taken = await data.take(bytes)
    if (taken !== undefined) return taken
    throw new SnapshotError({ snapshot: id, kind: 'corrupt' }, `Snapshot ${id} is not a cluster's`)
  }
  const sessions = Sessions.fromRecord(
    sessionsCodec.decode(await readHeader(new FieldReader(await readHeader(8)).number())),
  )
  await machine.load(data.rest())
  // It may have stopped before the end, and only there it is known whether all of it was right.
  for await (const _ of data.rest());
  return sessions
}

/** What goes ahead of a snapshot's data: the engine's message, and what the receiver's storage has to know. */
export interface SnapshotOffer {
  readonly index: number
  readonly term: number
  readonly membership: Uint8Array
  readonly sha256: string
  readonly message: Uint8Array
}

export function encodeOffer({ index, term, membership, sha256, message }: SnapshotOffer): Uint8Array {
  return encodeFields([index, term, membership, Buffer.from(sha256, 'hex'), message])
}

export function decodeOffer(bytes: Uint8Array): SnapshotOffer {
  const reader = new FieldReader(bytes)
  const [index, term, membership] = [reader.number(), reader.number(), reader.bytes()]
  return {
    index,
    term,
    membership,
    sha256: Buffer.from(reader.bytes()).toString('hex'),
    message: reader.bytes(),
  }
}

/** The data of a snapshot from byte `from` on. */
export async function* readBlocks(
  storage: RaftStorage,
  id: string,
  from: number,
): AsyncGenerator<Uint8Array> {
  await using file = storage.snapshots.openFile(id)
  for (let at = from; at < file.info.bytes; at += blockBytes)
    yield await file.read(at, Math.min(blockBytes, file.info.bytes - at))
}

/** Receives one snapshot at a time. One whose transfer broke goes on where it ended, whoever sends it. */
export class SnapshotInbox {
  readonly #storage: RaftStorage
  #partial: { readonly writer: SnapshotWriter; readonly of: string; received: number } | undefined

  constructor(storage: RaftStorage) {
    this.#storage = storage
  }

  /** `onDone` is called when all of it is durable. */
  async receive(
    { index, term, membership, sha256 }: SnapshotOffer,
    onDone: () => void,
  ): Promise<IncomingSnapshot> {
    // At two indexes the same state may have the same bytes.
    const of = `${index} ${term} ${sha256}`
    if (this.#partial?.of !== of || this.#partial.writer.destroyed) {
      await this.#partial?.writer.abort()
      const writer = this.#storage.snapshots.create({ index, term, membership }, { operation: 'install' })
      this.#partial = { writer, of, received: 0 }
    }
    const partial = this.#partial
    return {
      offset: partial.received,
      write: async (chunk) => {
        partial.received += chunk.length
        if (!partial.writer.write(chunk)) await once(partial.writer, 'drain')
      },
      done: async () => {
        if (this.#partial === partial) this.#partial = undefined
        const info = await partial.writer.finish()
        if (info.sha256 !== sha256) {
          await this.#storage.snapshots.remove(info.id)
          throw new SnapshotError(
            { snapshot: info.id, kind: 'corrupt' },
            'The received snapshot does not match its SHA-256 checksum',
          )
        }
        onDone()
      },
    }
  }
}
