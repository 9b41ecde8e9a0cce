/** The log that `applier-kill.slow.ts` and its child agree on. Every entry is a command of term 1. */

export const steps = ['apply', 'compact', 'install', 'restore'] as const
export type Step = (typeof steps)[number]

export const keyCount = 97

export function commandAt(index: number) {
  const value = Buffer.from(`${index} `.repeat(200))
  return { kind: 'put', key: Buffer.of(index % keyCount), value } as const
}

export function timeAt(index: number): number {
  return 1000 * index
}
