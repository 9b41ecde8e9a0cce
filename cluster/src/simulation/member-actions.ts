/** The events of a schedule that only members and their operator understand. */

/** An operator action. Requests are sent to the member named in the event. */
export type OperatorAction =
  | { readonly kind: 'add'; readonly id: number; readonly mistake?: 'wrong address' | 'wrong member list' }
  | { readonly kind: 'add again' | 'remove' | 'move'; readonly id: number }
  | { readonly kind: 'transfer'; readonly id: number | undefined }
  | {
      readonly kind: 'wrong volume'
      readonly ids: readonly number[]
      readonly isEmpty: boolean
      readonly durationSteps: number
    }
  | { readonly kind: 'drill volume'; readonly id: number; readonly durationSteps: number }
  /** The start scripts then list the right address of member `known` only, or else of every member. */
  | { readonly kind: 'new addresses'; readonly ids: readonly number[]; readonly known: number | undefined }

export type MemberAction =
  OperatorAction | { readonly kind: 'corrupt snapshot' | 'bit rot' | 'divergence' | 'wrong clock' }

/** The error of a wrong clock. It exceeds any skew and the length of any run by far. */
export const wrongClockMs: number = 365 * 86_400_000

export function formatAction(action: MemberAction, who: string): string {
  switch (action.kind) {
    case 'corrupt snapshot':
      return `a bit flips in the newest snapshot of ${who}`
    case 'bit rot':
      return `a bit flips in a file of ${who}`
    case 'divergence':
      return `the checksum of ${who} stops matching the others`
    case 'wrong clock':
      return `the wall clock of ${who} is set a year ahead`
    case 'add':
      return `${who} is asked to add member ${action.id}${action.mistake ? `, which has a ${action.mistake}` : ''}`
    case 'add again':
      return `${who} is asked to add member ${action.id} again, at another address`
    case 'transfer':
      return `${who} is asked to transfer leadership to ${action.id ?? 'any member'}`
    case 'wrong volume':
      return `if all is well, member ${action.ids.join(' and ')} gets an ${action.isEmpty ? 'empty' : 'outdated'} volume for ${action.durationSteps} steps`
    case 'drill volume':
      return `if all is well, copies of all volumes run in a drill, and member ${action.id} then gets its copy for ${action.durationSteps} steps`
    case 'new addresses':
      return `member ${action.ids.join(' and ')} restarts at a new address, and \`members\` is corrected for ${action.known ? `member ${action.known}` : 'all'}`
    case 'move':
    case 'remove':
      return `${who} is asked to ${action.kind} member ${action.id}`
  }
}
