/** Complete reads and writes on top of system calls that may transfer fewer bytes than requested. */
import type { OpenFile } from './file-system.ts'
import type { Path } from './path.ts'

/** Reads until `buffer` is full or the file ends. Returns the filled part. */
export async function readFully(file: OpenFile, buffer: Uint8Array, position: number): Promise<Uint8Array> {
  let filled = 0
  while (filled < buffer.length) {
    const count = await file.read(buffer.subarray(filled), position + filled)
    if (count === 0) break
    filled += count
  }
  return buffer.subarray(0, filled)
}

/** Blocking form of {@link readFully}. */
export function readFullySync(file: OpenFile, buffer: Buffer, position: number): Buffer {
  let filled = 0
  while (filled < buffer.length) {
    const count = file.readSync(buffer.subarray(filled), position + filled)
    if (count === 0) break
    filled += count
  }
  return buffer.subarray(0, filled)
}

/** Writes all of `chunks`, and continues after a short write. They must not change until the promise settles. */
export async function writeFully(
  file: OpenFile,
  chunks: readonly Uint8Array[],
  position: number,
): Promise<void> {
  let rest = skip(chunks, 0)
  for (let next = position; rest.length > 0;) {
    const count = await file.write(rest, next)
    rest = skip(rest, count)
    next += count
  }
}

/** Blocking form of {@link writeFully}. */
export function writeFullySync(file: OpenFile, bytes: Uint8Array, position: number): void {
  let written = file.writeSync(bytes, position)
  while (written < bytes.length) written += file.writeSync(bytes.subarray(written), position + written)
}

/**
 * Reads the range `[from, to)`, by default the entire file. The result is shorter if the file ends earlier.
 */
export function readFileSync(path: Path, from = 0, to?: number): Buffer {
  return path.withFile('read', (file) =>
    readFullySync(file, Buffer.allocUnsafeSlow((to ?? file.statSync().size) - from), from),
  )
}

function skip(chunks: readonly Uint8Array[], bytes: number): Uint8Array[] {
  const rest: Uint8Array[] = []
  let left = bytes
  for (const chunk of chunks) {
    if (left < chunk.length) rest.push(left === 0 ? chunk : chunk.subarray(left))
    left = Math.max(0, left - chunk.length)
  }
  return rest
}
