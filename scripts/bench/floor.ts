import { closeSync, constants, fsyncSync, openSync, write, writeSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'

const fileBytes = 64 * 2 ** 20
/** A real log starts after a header. From offset 0, more writes would end on a page boundary. */
const headerBytes = 64
const writeAsync = promisify(write)

/** The least that a durable write costs in Node: one `O_DSYNC` write into a zero-filled file. */
export function openFloor(directory: string) {
  const path = join(directory, 'floor')
  const fill = openSync(path, 'w')
  const zeros = Buffer.alloc(64 * 1024)
  for (let at = 0; at < fileBytes; at += zeros.length) writeSync(fill, zeros)
  fsyncSync(fill)
  closeSync(fill)
  const descriptor = openSync(path, constants.O_WRONLY | (constants.O_DSYNC ?? 0))
  let end = headerBytes
  const nextOffset = ({ length }: Buffer) => {
    end = (end + length > fileBytes ? headerBytes : end) + length
    return end - length
  }
  return {
    write: (bytes: Buffer) => writeAsync(descriptor, bytes, 0, bytes.length, nextOffset(bytes)),
    close: () => closeSync(descriptor),
  }
}
