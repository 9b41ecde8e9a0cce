/**
 * A regular file that replaces the pipe to which a line protocol program writes its replies. A store with
 * memory-mapped files receives SIGSTOP at every write (see `trace/mapped-files.ts`). A signal can cut a long
 * write to a pipe short, and Python with unbuffered output then drops the rest of the reply.
 */
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { createRunDirectory, removeTree } from './cleanup.ts'

/** Set in the environment of a process whose programs need a {@link ReplyFile}. */
export const replyFileVariable = 'HOLDFAST_REPLY_FILE'

export class ReplyFile {
  readonly #directory = createRunDirectory(tmpdir())
  readonly #path = join(this.#directory, 'replies')
  /** The program's standard output. */
  readonly descriptor: number = fs.openSync(this.#path, 'a+')
  readonly stream: Readable = new Readable({ read: () => undefined })
  readonly #watcher = fs.watch(this.#path, () => this.#readMore())
  #position = 0

  /** Ends the stream. Call it once the program has exited. */
  close(): void {
    this.#watcher.close()
    this.#readMore()
    this.stream.push(null)
    fs.closeSync(this.descriptor)
    removeTree(this.#directory)
  }

  #readMore(): void {
    const bytes = Buffer.alloc(Math.max(0, fs.fstatSync(this.descriptor).size - this.#position))
    this.#position += fs.readSync(this.descriptor, bytes, 0, bytes.length, this.#position)
    this.stream.push(bytes)
  }
}
