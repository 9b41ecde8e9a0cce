/** Describes violations in general terms, so that the occurrences of one bug get one description. */
import type { Violation } from '../core/oracle.ts'
import { maskNumbers } from '../trace/file-roles.ts'

/** Omits the paths, numbers and data that vary. An error message is returned in quotes. */
export function describeSymptom({ rule, text }: Violation): string {
  // A checker's message usually quotes the data.
  const [, exit] = /^the checker exited with (code \d+|SIG\w+)/.exec(text) ?? []
  if (exit !== undefined) return `a rejected state (${exit})`
  if (rule !== 'unusable' && !/^the \w+( of step \d+)? threw/.test(text))
    return { lost: 'missing data', 'wrong-result': 'a wrong result' }[rule as string] ?? 'wrong data'
  const general = text
    .replaceAll(/Error: (Before replying to \w+, )?|\S*\/holdfast-\w+\//g, (found) =>
      found.endsWith('/') ? '' : 'Error: ',
    )
    .replaceAll(/ Error:|(?<!\w)b?["'].*|\n.*|\p{Cc}/gsu, '')
  return `"${maskNumbers(general.replaceAll(/0x[\da-f]+/g, '#'))
    .slice(0, 120)
    .trim()}"`
}

/**
 * Like {@link describeSymptom}, but omits the error, because one torn write can cause many different ones.
 */
export function describeEffect(violation: Violation): string {
  const symptom = describeSymptom(violation)
  if (/^"(open|read) failed|^"the process/.test(symptom)) return 'an unreadable store'
  return symptom.startsWith('"the call') ? 'a failed call' : symptom
}
