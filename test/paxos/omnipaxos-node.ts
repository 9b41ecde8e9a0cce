/** Runs a real OmniPaxos node, compiled from `engines/omnipaxos`, on a `PaxosStorage`. */
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import type { PaxosStorage } from '../../src/paxos/index.ts'

const target = 'wasm32-unknown-unknown'

/** Builds the WebAssembly module. Returns `undefined` if cargo or the wasm32 target is not installed. */
export function buildOmniPaxos(): object | undefined {
  const folder = `${process.cwd()}/node_modules/.cache/omnipaxos`
  const args = ['build', '--release', '--target', target, '--target-dir', folder]
  try {
    execFileSync('cargo', args, { cwd: 'engines/omnipaxos', stdio: 'pipe' })
  } catch (error) {
    const { code, stderr = '' } = error as { readonly code?: string; readonly stderr?: Buffer | string }
    // rustc prints this message when the target is not installed.
    if (code === 'ENOENT' || String(stderr).includes("can't find crate for `core`")) return undefined
    throw error
  }
  return new WebAssembly.Module(readFileSync(`${folder}/${target}/release/holdfast_omnipaxos.wasm`))
}

interface Exports {
  readonly memory: { readonly buffer: ArrayBuffer }
  reserve(length: number): number
  start(pid: number, nodes: number): void
  tick(): void
  reconnected(pid: number): void
  receive(): void
  propose(): void
}

/** Minimal WebAssembly typings, because `@types/node` does not provide them. */
const { WebAssembly } = globalThis as unknown as {
  readonly WebAssembly: {
    readonly Module: new (bytes: Uint8Array) => object
    readonly Instance: new (module: object, imports: object) => { readonly exports: unknown }
  }
}

export class OmniPaxosNode {
  readonly #exports: Exports

  constructor(
    module: object,
    { pid, nodes }: { readonly pid: number; readonly nodes: number },
    storage: PaxosStorage<string>,
    send: (to: number, message: string) => void,
  ) {
    const text = (at: number, length: number): string =>
      Buffer.from(this.#exports.memory.buffer, at, length).toString()
    const host = {
      storage: (at: number, length: number): number => {
        const [name, args] = JSON.parse(text(at, length)) as [keyof PaxosStorage<string>, unknown[]]
        const call = storage[name] as (...args: unknown[]) => unknown
        return this.#writeInput(call.apply(storage, args) ?? null)
      },
      send: (to: number, at: number, length: number) => send(to, text(at, length)),
    }
    this.#exports = new WebAssembly.Instance(module, { host }).exports as Exports
    this.#exports.start(pid, nodes)
  }

  tick(): void {
    this.#exports.tick()
  }

  /** Notifies the engine that peer `pid` has restarted. */
  reconnected(pid: number): void {
    this.#exports.reconnected(pid)
  }

  receive(message: string): void {
    this.#writeInput(JSON.parse(message))
    this.#exports.receive()
  }

  propose(command: string): void {
    this.#writeInput(command)
    this.#exports.propose()
  }

  #writeInput(value: unknown): number {
    const bytes = Buffer.from(JSON.stringify(value))
    const at = this.#exports.reserve(bytes.length)
    new Uint8Array(this.#exports.memory.buffer).set(bytes, at)
    return bytes.length
  }
}
