import * as fc from 'fast-check'
import { CorruptionError, type LogStore } from '../../../src/api/holdfast.ts'
import type { SetMetaOp } from '../../../src/storage/log/index.ts'

export const setMeta = (key: string, bytes: number): SetMetaOp => ({
  kind: 'setMeta',
  key,
  value: Buffer.alloc(bytes, 1),
})

export const textOf = (values: readonly Uint8Array[]): string => String(Buffer.concat(values)).trim()

/** Returns the text of an entry, or `undefined` if it is reported as corrupt. */
export function readIfIntact(log: LogStore, index: number): string | undefined {
  try {
    return textOf(log.read(index, index + 1))
  } catch (error) {
    if (error instanceof CorruptionError) return undefined
    throw error
  }
}

export const steps = <T>(step: fc.Arbitrary<T>, maxLength: number) =>
  fc.array(step, { maxLength, size: 'max' })
