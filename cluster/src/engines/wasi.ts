/**
 * Minimal WASI host for the Go runtime: a clock, randomness and panic output. The caller supplies the clock
 * and the randomness, so that runs can be deterministic.
 */

/** Subset of `WebAssembly.Memory`. */
export interface WasmMemory {
  readonly buffer: ArrayBuffer
  grow(pages: number): number
}

type SystemCall = (...values: number[]) => number

const success = 0
const badFile = 8

/** Implements `wasi_snapshot_preview1` for a program with no arguments, environment or files. */
export class Wasi {
  /** Captured stdout and stderr. Empty unless the program has crashed. */
  output = ''
  readonly calls: Readonly<Record<string, SystemCall>>

  /** `now` returns the time in milliseconds, and `fill` fills a buffer with random data. */
  constructor(memory: () => WasmMemory, now: () => number, fill: (bytes: Uint8Array) => void) {
    const view = (): DataView => new DataView(memory().buffer)
    const noStrings: SystemCall = (count = 0, bytes = 0) => {
      for (const address of [count, bytes]) view().setUint32(address, 0, true)
      return success
    }
    const calls: Record<string, SystemCall> = {
      args_sizes_get: noStrings,
      environ_sizes_get: noStrings,
      fd_prestat_get: () => badFile,
      clock_time_get: (_clock, _precision, address = 0) => {
        // Add 1 ns, because the Go runtime treats a time of 0 as a fatal error.
        view().setBigUint64(address, BigInt(Math.round(now() * 1e6)) + 1n, true)
        return success
      },
      random_get: (address, length) => {
        fill(new Uint8Array(memory().buffer, address, length))
        return success
      },
      fd_write: (_file, iovecs = 0, count = 0, written = 0) => {
        let bytes = 0
        for (let iovec = iovecs; iovec < iovecs + 8 * count; iovec += 8) {
          const length = view().getUint32(iovec + 4, true)
          this.output += Buffer.from(memory().buffer, view().getUint32(iovec, true), length).toString()
          bytes += length
        }
        view().setUint32(written, bytes, true)
        return success
      },
      proc_exit: () => {
        throw new Error('The WebAssembly module exited')
      },
    }
    // Stub out the remaining imports, which the module does not rely on.
    this.calls = new Proxy(calls, { get: (target, name: string) => target[name] ?? (() => success) })
  }
}
