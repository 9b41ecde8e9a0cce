/** Draws the writes of a large run. A round has at most one write for each store, all in one turn of the event loop. */
import type { Draw } from '../../../conformance/src/core/draw.ts'
import { keySpace, keysAfter, logAfter, type SizeClass, sizeClasses, type Write } from './expected.ts'
import type { History } from './worker.ts'

type Histories = ReadonlyMap<string, History>
export type Round = (readonly [name: string, Write])[]

/** Narrows the choice of a round. A key-value store treats `append` as `put`, and ignores the rest. */
export interface Shape {
  readonly kind?: 'append' | 'vote' | 'trim' | undefined
  /** Whether every log makes a small write, as after a heartbeat. */
  readonly isWide?: boolean
  /** Whether the round has as many large values as it may. */
  readonly isHeavy?: boolean
}

export interface Workload {
  /** Returns a round that brings the stores closer to their full size, or none if they have it. */
  grow(histories: Histories): Round
  next(histories: Histories, shape: Shape): Round
}

const maxRoundBytes = 32 * 2 ** 20
let writeCount = 0

function createWrite(kind: Write['kind'], size: SizeClass, fields: Partial<Write> = {}): Write {
  const generation = ++writeCount * sizeClasses.length + size
  return { kind, generation, from: 0, count: 0, stride: 1, isBlocking: false, ...fields }
}

/** Draws from `[1, max]`, with the same chance for each order of magnitude, and more for both ends. */
function magnitude(draw: Draw, max: number): number {
  return Math.max(1, Math.floor(max ** Math.min(1, draw.between(-20, 130) / 100)))
}

const countThatFits = (bytes: number, size: SizeClass): number => Math.ceil(bytes / sizeClasses[size][1])
const drawSize = (draw: Draw, { isWide, isHeavy }: Shape): SizeClass =>
  isHeavy ? 4 : draw.pick(isWide ? [0, 1] : [0, 1, 1, 2, 3, 4])

export interface LogScale {
  readonly logs: number
  /** The first log grows to this many entries, which nearly fill half a page each. */
  readonly longestLog: number
  /** The others grow to a random number of them, up to this one. */
  readonly maxOtherLog: number
  readonly canRetire: boolean
}

export function logWorkload(draw: Draw, { logs, longestLog, maxOtherLog, canRetire }: LogScale): Workload {
  const targets = Array.from({ length: logs }, (_, at) => (at === 0 ? longestLog : draw.below(maxOtherLog)))
  const existing = (histories: Histories) =>
    [...histories].flatMap(([name, { writes }]) => {
      const state = logAfter(writes)
      return state ? [{ name, ...state }] : []
    })
  let nameCount = 0
  const create = (count: number): Round =>
    Array.from({ length: count }, () => [`group-${nameCount++}`, createWrite('create', 0)])
  return {
    grow(histories) {
      const states = existing(histories)
      if (states.length < logs) return create(logs - states.length)
      const round: Round = []
      let room = countThatFits(maxRoundBytes, 2)
      for (const [at, { name, first, next }] of states.entries()) {
        const count = Math.min(room, (targets[at] ?? 0) - (next - first))
        if (count <= 0) continue
        round.push([name, createWrite('append', 2, { from: next, count })])
        room -= count
      }
      return round
    },
    next(histories, shape) {
      const states = existing(histories)
      const size = drawSize(draw, shape)
      const maxActive = Math.min(states.length, countThatFits(maxRoundBytes, size))
      const active = shape.isWide || shape.isHeavy ? maxActive : magnitude(draw, maxActive)
      // The generous estimate for many entries would hide a low one for the pages that each log copies.
      const countLimit = shape.isWide
        ? 1
        : Math.min(20_000 / active, countThatFits(maxRoundBytes / active, size))
      const maxCount = magnitude(draw, countLimit)
      const drawKind = () =>
        draw.weighted({ append: 8, replace: 3, trim: 3, vote: 3, retire: canRetire ? 1 : 0 })
      // Groups often do the same at once, as after a heartbeat or an election.
      const common = shape.kind ?? draw.pick([drawKind(), drawKind(), undefined])
      const offset = draw.pick([0, draw.below(states.length)])
      const round = create(logs - states.length)
      for (let at = 0; at < active; at++) {
        const { name, first, next } = states[(offset + at) % states.length] as (typeof states)[number]
        const kind = common ?? drawKind()
        const removed = Math.min(next - first, magnitude(draw, Math.min(next - first, 4 * maxCount + 50)))
        const from = kind === 'trim' ? first + removed : kind === 'replace' ? next - removed : next
        const fields = {
          from,
          count: draw.between(1, maxCount),
          isBlocking: draw.below(4 * active) === 0,
        }
        // The longest log and most others must stay, or all would be small.
        if (kind !== 'retire' || (name !== states[0]?.name && draw.below(active) < 10))
          round.push([name, createWrite(kind, kind === 'vote' ? 1 : size, fields)])
      }
      return round
    },
  }
}

export function keyWorkload(draw: Draw, keys: number): Workload {
  let grown = 0
  return {
    grow(histories) {
      if (grown >= keys) {
        // A kill may have lost some of them.
        const missing = keys - keysAfter(histories.get('state')?.writes ?? []).filter(Boolean).length
        if (missing <= 0) return []
      }
      const fields = { from: grown, count: 20_000, isBlocking: draw.below(2) === 0 }
      grown += fields.count
      return [['state', createWrite('put', draw.pick([0, 0, 1]), fields)]]
    },
    next(_, { kind, isHeavy = false }) {
      const size = drawSize(draw, { isHeavy })
      const fields = {
        from: draw.below(keys),
        count: magnitude(draw, Math.min(5000, countThatFits(maxRoundBytes, size))),
        // An odd stride repeats no key.
        stride: draw.pick([1, 1 + 2 * draw.below(keySpace / 2)]),
        isBlocking: draw.below(2) === 0,
      }
      return [
        ['state', createWrite(kind === 'append' ? 'put' : draw.pick(['put', 'put', 'delete']), size, fields)],
      ]
    },
  }
}
