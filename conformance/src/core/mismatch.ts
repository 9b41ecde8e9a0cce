/** Says how the state of a store differs from all the states that the oracle allows. */
import type { AnySubject, ObservedState } from './subject.ts'

export interface Mismatch {
  readonly rule: 'lost' | 'resurrected' | 'phantom-write' | 'partial'
  readonly text: string
  /** The part of the state that is wrong, such as `entry 4`. */
  readonly item?: string | undefined
  /**
   * Set if the store has all the data that it must have, and more. The rest consists of correct entries that were
   * `trimmed`, of other data that was `removed`, or includes data that is `unwritten`.
   */
  readonly excess?: 'trimmed' | 'removed' | 'unwritten' | undefined
}

const trimAdvice = 'If trimmed entries may remain or return, set the adapter option trimIsHint'

/**
 * @param states The model states that the store may be in, none of which matches `found`.
 * @param mayHaveExisted Checks whether an item had a value at some time.
 */
export function describeMismatch(
  subject: AnySubject,
  states: readonly unknown[],
  found: ObservedState,
  mayHaveExisted: (name: string, value: string | number) => boolean,
): Mismatch {
  const { observe, untrim = (state) => state, bounds = [] } = subject
  const onlyUntrimmed = states.findLast((state) => matches(subject, untrim(state, found), found))
  if (onlyUntrimmed !== undefined) {
    const expected = observe(onlyUntrimmed)
    const item = Object.keys(found).find((name) => !(name in expected)) as string
    const text = `${describeItem(item, found, [expected])}. ${trimAdvice}`
    return { rule: 'resurrected', text, item, excess: 'trimmed' }
  }

  // A large batch has thousands of partial states. Those at both ends suffice to describe a mismatch.
  const sample = states.toSpliced(20, Math.max(0, states.length - 40))
  const expected = sample.map((state) => observe(state))
  // Trimmed entries are never the worst of a mismatch, even if the adapter does not allow them.
  const tolerable = [...expected, ...sample.map((state) => observe(untrim(state, found)))]
  const names = [...new Set([...expected, found].flatMap(Object.keys))]
  const wrong = names.filter((name) => tolerable.every((observed) => observed[name] !== found[name]))
  const wrongData = wrong.filter((name) => !bounds.includes(name))
  const hasAllDataOf = (observed: ObservedState): boolean =>
    Object.keys(observed).every((name) => bounds.includes(name) || observed[name] === found[name])
  const isUnwritten = (name: string): boolean => !mayHaveExisted(name, found[name] ?? '')
  const isExcess = wrongData.length > 0 && expected.some(hasAllDataOf)
  const item =
    wrongData.find(isExcess ? isUnwritten : (name) => expected.every((observed) => name in observed)) ??
    wrongData[0] ??
    wrong[0]
  if (item === undefined) return describeMixture(found, tolerable)

  const text = describeItem(item, found, subject.trimIsHint ? tolerable : expected)
  const hasSameData = (observed: ObservedState): boolean =>
    names.every((name) => bounds.includes(name) || observed[name] === found[name])
  // Each entry is allowed, but the log ends between two of the states.
  if (wrongData.length === 0 && !tolerable.some(hasSameData)) return { rule: 'partial', text, item }
  if (found[item] === undefined || hasMovedUp(item, found, expected)) return { rule: 'lost', text, item }
  return isUnwritten(item)
    ? { rule: 'phantom-write', text, item, excess: isExcess ? 'unwritten' : undefined }
    : { rule: 'resurrected', text, item, excess: isExcess ? 'removed' : undefined }
}

/** Each item fits one of the `expected` states. That is still a loss if a term is there without its vote. */
function describeMixture(found: ObservedState, expected: readonly ObservedState[]): Mismatch {
  for (const observed of expected.filter((superset) => isSubset(found, superset))) {
    // Half of a batch of new keys also lacks something, but nothing that the oldest state has.
    const item = Object.keys(expected[0] ?? {}).find((name) => name in observed && !(name in found))
    if (item !== undefined) return { rule: 'lost', text: describeItem(item, found, [observed]), item }
  }
  return { rule: 'partial', text: 'each value is valid on its own, but they never existed together' }
}

/** When a log loses entries from its middle, the later ones move up. */
function hasMovedUp(item: string, found: ObservedState, expected: readonly ObservedState[]): boolean {
  const actual = found[item]
  return (
    typeof actual === 'string' &&
    expected.some((observed) => Object.values(observed).includes(actual)) &&
    expected.every((observed) => Object.keys(found).length < Object.keys(observed).length)
  )
}

function describeItem(item: string, found: ObservedState, expected: readonly ObservedState[]): string {
  const format = (observed: ObservedState): string => `${observed[item] ?? 'missing'}` || 'empty'
  return `${item} is ${format(found)}, expected ${[...new Set(expected.map(format))].join(' or ')}`
}

/** Checks whether a store in the model's `state` shows exactly `observed`. */
export function matches(
  { summarize, observe }: AnySubject,
  state: unknown,
  observed: ObservedState,
): boolean {
  if (!isSubset(summarize?.(state) ?? {}, observed)) return false
  const expected = observe(state)
  return Object.keys(expected).length === Object.keys(observed).length && isSubset(expected, observed)
}

const isSubset = (part: ObservedState, superset: ObservedState): boolean =>
  Object.keys(part).every((name) => part[name] === superset[name])
