/**
 * A program that runs a scenario as the worst neighbor in Node's Buffer pool. Before every callback and every
 * continuation of a promise, it destroys each slab that has been used, including those of the modules'
 * constants. Where Node.js refuses to detach the pool, it overwrites the slab instead, which exposes the same
 * buffers.
 *
 * Its arguments are the scenario's module, and then those of that module's `run`.
 */
import assert from 'node:assert/strict'
import { createHook } from 'node:async_hooks'
import { isAnyArrayBuffer } from 'node:util/types'

const { allocUnsafe } = Buffer
const usedSlabs = new Set<ArrayBufferLike>()

function startNewSlab(): void {
  const slab = allocUnsafe(1).buffer
  while (allocUnsafe(Buffer.poolSize / 4).buffer === slab);
}

// One synchronous call can fill several slabs, so it is not enough to destroy the current one.
function trackSlabs(name: 'from' | 'concat' | 'allocUnsafe'): void {
  const original = Buffer[name] as (...args: unknown[]) => Buffer
  const tracked = (...args: unknown[]): Buffer => {
    const result = original(...args)
    if (!isAnyArrayBuffer(args[0]) && result.length < result.buffer.byteLength) usedSlabs.add(result.buffer)
    return result
  }
  Object.assign(Buffer, { [name]: tracked })
}

let controller: ReadableByteStreamController

function destroySlabs(): void {
  if (usedSlabs.size === 0) return
  startNewSlab()
  for (const slab of usedSlabs) {
    const bytes = new Uint8Array(slab as ArrayBuffer).fill(0xdb)
    try {
      controller.enqueue(bytes)
    } catch {
      // This version protects its pool.
    }
  }
  usedSlabs.clear()
}

new ReadableStream({
  type: 'bytes',
  start(started) {
    controller = started
  },
})
startNewSlab()
for (const name of ['from', 'concat', 'allocUnsafe'] as const) trackSlabs(name)
const [scenario, ...args] = process.argv.slice(2)
const { run } = await import(`./${scenario}.ts`)
createHook({ before: destroySlabs }).enable()

const canary = Buffer.from('canary')
await Promise.resolve()
assert.notEqual(canary[0], 'c'.charCodeAt(0), 'a pooled buffer does not survive an await')
await run(...args)
process.stdout.write('done\n')
