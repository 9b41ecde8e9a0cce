/** The kinds of source that a snapshot can come from. */
import { createHash } from 'node:crypto'
import { Readable } from 'node:stream'
import type { ByteSource } from '../../src/base/index.ts'

export const sha256Of = (data: string | Uint8Array): string => createHash('sha256').update(data).digest('hex')

export interface TestSource {
  readonly data: ByteSource
  /** Resolves once the source has delivered its chunks, and has been asked for more. */
  readonly drained: Promise<void>
  isClosed(): boolean
}

/** What a source does after its chunks. */
type Ending = 'ends' | 'stalls' | Error

export const sourceKinds = ['a Node stream', 'a Web stream', 'an iterator'] as const

export function createSource(
  kind: (typeof sourceKinds)[number],
  texts: readonly string[],
  ending: Ending = 'ends',
): TestSource {
  const chunks = texts.map((text) => Buffer.from(text))
  let isClosed = false
  let onDrained = (): void => undefined
  const drained = new Promise<void>((resolve) => {
    onDrained = resolve
  })
  async function next(): Promise<IteratorResult<Uint8Array>> {
    const value = chunks.shift()
    if (value) return { value }
    onDrained()
    if (ending === 'stalls') await new Promise(() => undefined)
    isClosed = true
    if (ending instanceof Error) throw ending
    return { done: true, value }
  }
  const close = (): undefined => {
    isClosed = true
  }
  if (kind === 'a Node stream') {
    const read = () =>
      next().then(
        ({ value = null }) => data.push(value),
        (error) => data.destroy(error),
      )
    const data: Readable = new Readable({ highWaterMark: 0, read })
    return { data, drained, isClosed: () => data.destroyed }
  }
  const pull = (controller: ReadableStreamDefaultController) =>
    next().then(({ done, value }) => (done ? controller.close() : controller.enqueue(value)))
  const data =
    kind === 'a Web stream'
      ? new ReadableStream({ pull, cancel: close }, { highWaterMark: 0 })
      : {
          [Symbol.asyncIterator]: () => ({
            next,
            return: async () => ({ done: true as const, value: close() }),
          }),
        }
  return { data, drained, isClosed: () => isClosed }
}
