/** Two endings in this process: storage is given up and opened again between its calls; and the same at every hit of every failpoint. */
import { join } from 'node:path'
import { loadSubject } from '../core/adapter.ts'
import { calm, type Step, seeded } from '../core/draw.ts'
import { drawing, faultsAt, Life, type Lived, replaying, type Script } from '../core/life.ts'
import { inScratch } from '../core/scratch.ts'
import type { AnySubject } from '../core/subject.ts'
import type { Ending, Trial } from './ending.ts'

/** Lets new storage live through a history. */
export const live = (subject: AnySubject, script: Script): Promise<Lived> =>
  inScratch((directory) => new Life(subject, join(directory, 'store')).run(script))

export function abandoned(subject: AnySubject, seed: number, length: number): Promise<Lived> {
  const source = seeded(seed)
  return live(
    subject,
    drawing(subject, (at) => (at < length ? calm(source) : undefined)),
  )
}

export const again = (subject: AnySubject, steps: readonly Step[]): Promise<Lived> =>
  live(subject, replaying(subject, steps))

/** One history without a fault, and then with each fault that it can have. What comes after a fault is done as well: it has to be lived with. */
export async function* swept(subject: AnySubject, seed: number, length: number): AsyncGenerator<Lived> {
  const whole = await abandoned(subject, seed, length)
  yield whole
  for (const [at, hits] of whole.hits.entries())
    for (const fault of faultsAt(hits)) yield await again(subject, withFault(whole.steps, at, fault))
}

function withFault(steps: readonly Step[], at: number, fault: number): Step[] {
  return steps.with(at, [fault, ...(steps[at] ?? []).slice(1)])
}

const trialOf = ({ finding, steps, told }: Lived): Trial => ({
  ...{ finding, steps, told, end: [] },
  counts: { steps: steps.length },
})

const shared: Pick<Ending, 'whyNot' | 'again'> = {
  whyNot: async () => undefined,
  again: async ({ kind, adapterUrl }, steps) =>
    trialOf(await again(await loadSubject(kind, adapterUrl), steps)),
}

export const abandon: Ending = {
  ...shared,
  name: 'abandon',
  async *trials({ kind, adapterUrl }, seed, signal) {
    const subject = await loadSubject(kind, adapterUrl)
    for (let at = 0; !signal.aborted; at++) yield trialOf(await abandoned(subject, seed + at, 30))
  },
}

export const sweep: Ending = {
  ...shared,
  name: 'sweep',
  async whyNot({ kind, adapterUrl }) {
    const { hits } = await abandoned(await loadSubject(kind, adapterUrl), 1, 8)
    return hits.some((count) => count > 0) ? undefined : 'the storage has no failpoints'
  },
  async *trials({ kind, adapterUrl }, seed, signal) {
    const subject = await loadSubject(kind, adapterUrl)
    for (let at = 0; !signal.aborted; at++)
      for await (const lived of swept(subject, seed + at, 16)) {
        if (signal.aborted) return
        yield trialOf(lived)
      }
  },
}
