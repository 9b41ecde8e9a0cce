/** Describes violations in general terms, so that the occurrences of one bug get one description. */
import type { Violation } from '../core/oracle.ts'
import { generalizeMessage } from './error-message.ts'

/** Whether the symptom is an error message, as opposed to data that the model or a checker rejects. */
export const isError = ({ rule, source, checkerStatus }: Violation): boolean =>
  checkerStatus === undefined && (rule === 'unusable' || source !== undefined)

const excessSymptoms = {
  trimmed: 'trimmed entries in excess',
  removed: 'removed data in excess',
  unwritten: 'unwritten data in excess',
}

/** Omits the paths, numbers and data that vary. An error message is returned in quotes. */
export function describeSymptom(violation: Violation): string {
  const { rule, text, checkerStatus, excess } = violation
  if (excess !== undefined) return excessSymptoms[excess]
  // A checker's message usually quotes the data.
  if (checkerStatus !== undefined) return `a rejected state (${checkerStatus})`
  if (!isError(violation))
    return (
      { lost: 'missing data', partial: 'a partial change', 'wrong-result': 'a wrong result' }[
        rule as string
      ] ?? 'wrong data'
    )
  return `"${generalizeMessage(text)}"`
}

export const hasSameSymptom = (one: Violation, other: Violation): boolean =>
  describeSymptom(one) === describeSymptom(other)

export const loss = 'missing or wrong data'

/** Like {@link describeSymptom}, but for comparisons. One lost write can leave a key missing or stale. */
export const identifySymptom = (violation: Violation): string =>
  isLoss(violation) ? loss : describeSymptom(violation)

/** Whether the state is wrong, although it has all acknowledged data. */
export const keepsData = ({ rule, excess }: Violation): boolean => excess !== undefined || rule === 'partial'

const isLoss = (violation: Violation): boolean =>
  !keepsData(violation) && violation.rule !== 'wrong-result' && violation.rule !== 'unusable'

/** Data that only returns does less harm than any other violation. */
export const harms = { trimmed: 0, removed: 1, other: 2 } as const

export const harmOf = ({ excess }: Violation): number =>
  excess === 'trimmed' || excess === 'removed' ? harms[excess] : harms.other

/** Checks whether a user might tolerate `one` and still want to hear of `other`. */
export const isMilder = (one: Violation, other: Violation): boolean =>
  harmOf(one) < harmOf(other) || (keepsData(one) && isLoss(other))

/**
 * Checks whether `one` may be another bug, which stops the store or its checker before `other` can show. An
 * example is the error for a stale lock file. A checker can tell its failures apart only by its exit status.
 */
export const mayHide = (one: Violation, other: Violation): boolean =>
  (isError(one) && !isError(other)) || one.checkerStatus !== other.checkerStatus

export const isAlike = (one: Violation | undefined, other: Violation): one is Violation =>
  one !== undefined && identifySymptom(one) === identifySymptom(other)

/** Like {@link isAlike}, but a loss also accounts for data in excess, because the write that is lost may be a delete. */
export const accountsFor = (one: Violation | undefined, other: Violation): one is Violation =>
  (one !== undefined && isLoss(one) && keepsData(other)) || isAlike(one, other)

/**
 * Like {@link describeSymptom}, but omits the error, because one torn write can cause many different ones.
 */
export function describeEffect(violation: Violation): string {
  if (violation.isHang) return 'a hang'
  if (isUnreadable(violation)) return 'an unreadable store'
  return violation.source === 'call' ? 'a failed call' : describeSymptom(violation)
}

export const isUnreadable = ({ source }: Violation): boolean =>
  source === 'open' || source === 'read' || source === 'process'
