/** Reads a whole canonical stream: what is in it, beside its rows, is known when it ends. */
import { TimeSlice } from '../../base/index.ts'
import type { ImageContent } from '../backend.ts'
import type { AppliedState, Membership, Row, StateFormat } from '../core/values.ts'
import { decodeState, StreamDefectError } from './decode-state.ts'

/**
 * Hands all rows to `add`, whose bytes are valid until it is done. The event loop has its turn every few milliseconds.
 * @throws {StreamDefectError} the stream is damaged or cut short: what was added is of no use
 */
export async function readState(
  chunks: AsyncIterable<Uint8Array>,
  add: (rows: readonly Row[]) => void | Promise<void>,
): Promise<ImageContent> {
  let header: { readonly applied: AppliedState; readonly format: StateFormat } | undefined
  let membership: Membership | undefined
  const slice = new TimeSlice()
  for await (const part of decodeState(chunks)) {
    if (slice.isOver) await slice.next()
    if (part.kind === 'header') header = part
    if (part.kind === 'rows') await add(part.rows)
    if (part.kind === 'membership') membership = part.membership
    if (part.kind === 'footer' && header !== undefined) {
      const head = Object.freeze({ applied: header.applied, membership })
      return { head, format: header.format, counts: part.counts }
    }
  }
  throw new StreamDefectError('incomplete', 'an early end')
}
