/** Generates the calls that a consensus engine makes on a state machine. */
import type { Draw } from '../../core/draw.ts'
import { valueName } from '../../core/values.ts'
import type { ModelCommand, ModelEntry, ModelView } from './state-machine-model.ts'

export interface MachineState {
  /** Every applied entry, starting at index 1. */
  readonly log: readonly ModelEntry[]
  readonly view: ModelView
}

export type MachineCall =
  /** With `report`, the result includes details and expired keys in addition to the result codes. */
  | { readonly kind: 'apply'; readonly entries: readonly ModelEntry[]; readonly report?: true }
  /** Puts `count` keys, one per entry. */
  | { readonly kind: 'fill'; readonly count: number }
  | { readonly kind: 'collect'; readonly limit: number }
  | { readonly kind: 'flush' | 'checkpoint' | 'reset' | 'query' | 'createSnapshot' }
  /**
   * Rebuilds a replica from the latest snapshot and the entries after it, and checks that it is identical.
   */
  | { readonly kind: 'rebuild'; readonly log: readonly ModelEntry[] }
  /**
   * Installs a snapshot from a replica that has applied `log`. With `isInterrupted`, a truncated copy is
   * offered first.
   */
  | {
      readonly kind: 'install'
      readonly log: readonly ModelEntry[]
      readonly isInterrupted?: boolean
    }

/** Keys whose bytewise order differs from their order by length. */
export const keys = ['a', 'b', 'ab', 'ba'] as const

function nextCommand(draw: Draw, stepId: number): ModelCommand {
  const kind = draw.weighted({ put: 6, cas: 4, delete: 3, touch: 2, noop: 1, quota: 1 })
  if (kind === 'quota') return { kind, quotaBytes: draw.pick([0, 0, 20, 40, 2000]) }
  const key = draw.below(30) === 29 ? '' : draw.pick(keys)
  const ttl = draw.below(3) === 2 ? { ttlMs: draw.below(60) } : {}
  const value = valueName(draw, stepId)
  if (kind === 'put') return { kind, key, value, ...ttl }
  if (kind === 'cas')
    return { kind, key, expected: draw.pick([null, `v${stepId - 1}.0:16`, '']), value, ...ttl }
  const condition = draw.below(4) === 3 && { expected: `v${stepId - 1}.0:16` }
  if (kind === 'touch') return { kind, key, ttlMs: 1 + draw.below(60), ...condition }
  return kind === 'delete' ? { kind, key, ...condition } : { kind }
}

/** Draws the entries that follow the last applied one. */
function nextEntries({ index, term, clock }: ModelView, draw: Draw, stepId: number): ModelEntry[] {
  // Occasionally start with terms and times that overflow 32 bits.
  const isLarge = index === 0 && draw.below(8) === 7
  const [from, now] = isLarge ? [2 ** 32 - 1, 2 ** 40] : [Math.max(1, term), clock]
  const next = from + (draw.below(6) === 5 ? 1 : 0)
  return Array.from({ length: 1 + draw.below(4) }, (_, at) => ({
    index: index + 1 + at,
    term: next,
    command: nextCommand(draw, stepId * 10 + at),
    ...(draw.below(4) < 3 && { time: now + draw.below(40) }),
  }))
}

/** Draws a batch with a gap, a duplicate, reordered entries or a decreasing term. */
function drawInvalidBatch({ index, term }: ModelView, draw: Draw): ModelEntry[] {
  const entry = (offset: number, termOffset = 1): ModelEntry => ({
    index: index + offset,
    term: term + termOffset,
    command: { kind: 'put', key: 'a', value: 'refused' },
  })
  return draw.pick([
    [entry(2)],
    [entry(1), entry(3)],
    [entry(1), entry(1)],
    [entry(2), entry(1)],
    [entry(1, 2), entry(2, 1)],
  ])
}

/** Puts and deletes thousands of keys, and leaves checkpoints to the store. */
function nextBulkCall({ index, term }: ModelView, draw: Draw, stepId: number): MachineCall {
  const kind = draw.weighted({ add: 12, overwrite: 4, delete: 3, flush: 1 })
  if (kind === 'flush') return { kind }
  const key = `k${kind === 'add' ? stepId : draw.between(1, stepId)}`
  const command: ModelCommand =
    kind === 'delete' ? { kind, key } : { kind: 'put', key, value: valueName(draw, stepId) }
  return { kind: 'apply', entries: [{ index: index + 1, term: Math.max(1, term), command }] }
}

export function nextCall({ log, view }: MachineState, draw: Draw, stepId: number): MachineCall {
  if (draw.isBulk) return nextBulkCall(view, draw, stepId)
  if (view.index === 0 && draw.below(80) === 79) return { kind: 'fill', count: 1_100 }
  const kind = draw.weighted({
    apply: 20,
    duplicate: 2,
    invalid: 1,
    query: 2,
    collect: 1,
    flush: 1,
    checkpoint: 1,
    createSnapshot: 2,
    rebuild: 1,
    install: 2,
    reset: 1,
  })
  switch (kind) {
    case 'apply':
    case 'duplicate': {
      const known = kind === 'duplicate' ? log.slice(-1 - draw.below(3)) : []
      return { kind: 'apply', entries: [...known, ...nextEntries(view, draw, stepId)], report: true }
    }
    case 'invalid':
      return { kind: 'apply', entries: drawInvalidBatch(view, draw) }
    case 'collect':
      return { kind, limit: 1 + draw.below(3) }
    case 'rebuild':
      return { kind, log }
    case 'install': {
      const senderLog = [...log, ...nextEntries(view, draw, stepId)]
      return { kind, log: senderLog, ...(draw.below(3) === 2 && { isInterrupted: true }) }
    }
    default:
      return { kind }
  }
}

/** Builds the entries for a `fill` call. */
export function entriesToFill(
  { index, term }: Pick<ModelView, 'index' | 'term'>,
  count: number,
): ModelEntry[] {
  return Array.from({ length: count }, (_, at) => ({
    index: index + 1 + at,
    term: Math.max(1, term),
    command: { kind: 'put', key: `k${at}`, value: `${at}`.repeat(20) },
  }))
}
