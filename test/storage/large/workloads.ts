/** Draws the writes of a large run. A round has at most one write for each store, all in one turn of the event loop. */
import type { Draw } from '../../../conformance/src/core/draw.ts'
import { keySpace, keysAfter, logAfter, type SizeClass, sizeClasses, type Write } from './expected.ts'
import type { History } from './worker.ts'

type Histories = ReadonlyMap<string, History>
export type Round = (readonly [name: string, Write])[]

/** Narrows the choice of a round. A key-value store treats `append` as `put`, and ignores the rest. */
export interface Shape {
  readonly kind?: 'append' | 'vote' | 'trim' | 'compact' | undefined
  /** Whether every log makes a small write, as after a heartbeat. */
  readonly isWide?: boolean
  /** Whether the round has as many large values as it may. */
  readonly isHeavy?: boolean
}

export interface Workload {
  /**
   * Yields an uneven load on small stores. Each burst writes to another place, which then gives up its data and falls
   * silent. Together they write many times more than is ever live.
   */
  bursts(histories: Histories): Iterable<Round>
  /** Returns a write for each log, or none for a key-value store. A trim is complete, and an append has `bytes` in all. */
  everywhere(histories: Histories, kind: NonNullable<Shape['kind']>, size?: SizeClass, bytes?: number): Round
  /** Returns a round that brings the stores closer to their full size, or none if they have it. */
  grow(histories: Histories): Round
  next(histories: Histories, shape: Shape): Round
}

const maxRoundBytes = 32 * 2 ** 20
const burst = { count: 48, rounds: 4, roundBytes: 2 * 2 ** 20 } as const
/** The last burst is long, so that even one store writes more than the space that it may keep in any case. */
const lastBurst = { rounds: 80, roundBytes: 8 * 2 ** 20 } as const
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
/** Returns how many values of a size class have about `bytes`, but at most 10,000. */
const countOfAbout = (bytes: number, size: SizeClass): number =>
  Math.min(10_000, Math.ceil((2 * bytes) / (sizeClasses[size][0] + sizeClasses[size][1])))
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
    Array.from({ length: count }, () => [
      `${draw.pick(['plain', 'paxos'])}-${nameCount++}`,
      createWrite('create', 0),
    ])
  const nextOf = (histories: Histories, name: string): number =>
    logAfter(histories.get(name)?.writes ?? [])?.next ?? 0
  return {
    *bursts(histories) {
      for (let count = 0; count < burst.count; count++) {
        yield create(logs - existing(histories).length)
        const names = existing(histories).map(({ name }) => name)
        // Several busy logs interleave their pages, so that each leaves scattered free ones.
        const busy = [
          ...new Set(
            Array.from({ length: draw.pick([1, 1, 2, 3]) }, () => names[draw.below(names.length)] as string),
          ),
        ]
        const drawBurstSize = () => draw.pick([0, 1, 2, 3, 4] as const)
        const common = draw.pick([drawBurstSize(), drawBurstSize(), undefined])
        for (let round = 0; round < burst.rounds; round++)
          yield busy.map((name) => {
            const size = common ?? drawBurstSize()
            const fields = {
              from: nextOf(histories, name),
              count: countOfAbout(burst.roundBytes / busy.length, size),
            }
            return [name, createWrite('append', size, fields)]
          })
        const kind = draw.weighted({ trim: 2, compact: 2, retire: canRetire ? 1 : 0 })
        yield busy.map((name) => [name, createWrite(kind, 2, { from: nextOf(histories, name) })])
        if (kind !== 'retire' && draw.below(2) === 0)
          yield busy.map((name) => [name, createWrite('close', 0)])
      }
      const { name } = existing(histories)[0] as { readonly name: string }
      for (let round = 0; round < lastBurst.rounds; round++) {
        const [size, from] = [draw.pick([3, 4] as const), nextOf(histories, name)]
        yield [[name, createWrite('append', size, { from, count: countOfAbout(lastBurst.roundBytes, size) })]]
        yield [[name, createWrite('trim', 0, { from })]]
      }
    },
    everywhere(histories, kind, size = kind === 'compact' ? 2 : 1, bytes = 0) {
      const states = existing(histories)
      const total = kind === 'append' ? countOfAbout(bytes, size) : states.length
      const count = Math.ceil(total / states.length)
      return states.slice(0, total).map(({ name, first, next }) => {
        // A compaction keeps most entries, so that its snapshot takes more space than it frees.
        const from = kind === 'compact' ? Math.min(next, first + 1) : next
        return [name, createWrite(kind, size, { from, count })]
      })
    },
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
        draw.weighted({ append: 8, replace: 3, trim: 2, compact: 1, vote: 3, retire: canRetire ? 1 : 0 })
      // Groups often do the same at once, as after a heartbeat or an election.
      const common = shape.kind ?? draw.pick([drawKind(), drawKind(), undefined])
      const offset = draw.pick([0, draw.below(states.length)])
      const round = create(logs - states.length)
      for (let at = 0; at < active; at++) {
        const { name, first, next } = states[(offset + at) % states.length] as (typeof states)[number]
        const kind = common ?? drawKind()
        const removed = Math.min(next - first, magnitude(draw, Math.min(next - first, 4 * maxCount + 50)))
        const from =
          kind === 'trim' || kind === 'compact' ? first + removed : kind === 'replace' ? next - removed : next
        const fields = {
          from,
          count: draw.between(1, maxCount),
          isBlocking: draw.below(4 * active) === 0,
        }
        // The longest log and most others must stay, or all would be small.
        if (kind !== 'retire' || (name !== states[0]?.name && draw.below(active) < 10))
          round.push([
            name,
            createWrite(
              kind,
              kind === 'vote' ? 1 : kind === 'compact' ? (Math.min(size, 3) as SizeClass) : size,
              fields,
            ),
          ])
      }
      return round
    },
  }
}

export function keyWorkload(draw: Draw, keys: number): Workload {
  let grown = 0
  return {
    *bursts() {
      for (let count = 0; count < burst.count; count++) {
        const puts = Array.from({ length: burst.rounds }, () => {
          const size = draw.pick([0, 1, 2, 3, 4] as const)
          const stride = draw.pick([1, 1 + 2 * draw.below(keySpace / 2)])
          const fields = { from: draw.below(keySpace), count: countOfAbout(burst.roundBytes, size), stride }
          return createWrite('put', size, { ...fields, isBlocking: true })
        })
        for (const put of puts) yield [['state', put]]
        // A few keys stay, between the pages that become free.
        for (const { from, count, stride } of puts)
          yield [
            [
              'state',
              createWrite('delete', 0, {
                from,
                count: count - Math.floor(count / 200),
                stride,
                isBlocking: true,
              }),
            ],
          ]
      }
      for (let round = 0; round < lastBurst.rounds; round++) {
        const size = draw.pick([3, 4] as const)
        const fields = {
          from: draw.below(keySpace),
          count: countOfAbout(lastBurst.roundBytes, size),
          isBlocking: true,
        }
        yield [['state', createWrite('put', size, fields)]]
        yield [['state', createWrite('delete', 0, fields)]]
      }
    },
    everywhere: () => [],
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
