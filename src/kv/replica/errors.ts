/** The result of an entry cannot be told. */
import { HoldfastError } from '../../base/index.ts'

/**
 * `replaced`: another entry was committed in that place, and the one asked for never will be: propose it again. `covered`: a
 * snapshot was installed over it, so that it cannot be known here what became of it. `forgotten`: it was applied too long ago.
 */
export type LostResult = 'replaced' | 'covered' | 'forgotten'

/** The result of an entry cannot be told. */
export class ResultLostError extends HoldfastError {
  readonly code = 'HOLDFAST_RESULT_LOST'
  readonly reason = 'other'
  readonly kind: LostResult
  readonly index: number
  readonly term: number

  constructor(kind: LostResult, at: { readonly index: number; readonly term: number }) {
    super(`Cannot tell the result of entry ${at.index} of term ${at.term}: ${explanations[kind]}`)
    this.kind = kind
    this.index = at.index
    this.term = at.term
  }
}

const explanations: Readonly<Record<LostResult, string>> = {
  replaced: 'an entry of another term was committed in its place; propose it again',
  covered: 'a snapshot was installed over it; read the state to learn what became of it',
  forgotten: 'it was applied too long ago; ask for it before it is committed',
}
