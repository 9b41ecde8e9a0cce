/** Consumes a canonical stream and returns its metadata, format and counts. */
import { TimeSlice } from '../../base/index.ts'
import type { ImageContent } from '../backend.ts'
import type { AppliedMembership, AppliedState, Row, StateFormat } from '../core/values.ts'
import { decodeState, StreamDecodeError } from './decode-state.ts'

/**
 * Passes each block of rows to `add`, yielding to the event loop every few milliseconds. The rows are
 * borrowed and valid only until `add` completes.
 *
 * @throws {StreamDecodeError} If the stream is corrupt or truncated. The caller must discard all added rows.
 */
export async function readState(
  chunks: AsyncIterable<Uint8Array>,
  add: (rows: readonly Row[]) => void | Promise<void>,
): Promise<ImageContent> {
  let header: { readonly applied: AppliedState; readonly format: StateFormat } | undefined
  let membership: AppliedMembership | undefined
  const slice = new TimeSlice()
  for await (const section of decodeState(chunks)) {
    if (slice.isOver) await slice.next()
    if (section.kind === 'header') header = section
    if (section.kind === 'rows') await add(section.rows)
    if (section.kind === 'membership') membership = section.membership
    if (section.kind === 'footer' && header !== undefined) {
      const metadata = Object.freeze({ applied: header.applied, membership })
      return { metadata, format: header.format, counts: section.counts }
    }
  }
  throw new StreamDecodeError('incomplete', 'an unexpected end of stream')
}
