/** The phases of a recording are the names of the store's calls, and those in which it opens. */

export const isOpening = (phase: string): boolean => ['creation', 'reopen', 'recovery'].includes(phase)

/** Names the code of a phase. Calls share one name, because any of them can start a rotation. */
export const placeOf = (phase: string): string => (isOpening(phase) ? 'in open' : 'in a call')
