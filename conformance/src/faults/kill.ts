/** The process is killed, for real, and the next one goes on from what is left. */
import { join } from 'node:path'
import { loadSubject } from '../core/adapter.ts'
import { type Step, seeded } from '../core/draw.ts'
import { type Event, Judge } from '../core/judge.ts'
import { numbersOf } from '../core/life.ts'
import { inScratch } from '../core/scratch.ts'
import { tell } from '../core/tell.ts'
import { drawSteps } from './draw-steps.ts'
import type { Ending, Target, Trial } from './ending.ts'
import { Rarest } from './rarest.ts'
import { StorageProcess, whyNotKilled } from './storage-process.ts'
import { storeName } from './try-disk.ts'

/** In one history: at failpoints, and right after a call. */
const deaths = { inside: 1, after: 2 }
/** Many calls cost less than one more process. */
const stepsMax = 30

/**
 * Processes die where the steps say so. `clock`: a step in which the process is killed from here as well, wherever it is by then.
 */
async function kill(target: Target, steps: readonly Step[], clock?: number): Promise<Trial> {
  const judge = new Judge(await loadSubject(target.kind, target.adapterUrl))
  let done = 0
  let kills = 0
  await inScratch(async (root) => {
    for (let isOver = false; !isOver && judge.finding === undefined; ) {
      const process = StorageProcess.take(target)
      // The next one starts meanwhile.
      StorageProcess.take(target).rest()
      const hear = (event: Event): void => {
        judge.witness(event)
        if (event.kind !== 'begun') return
        done = event.at + 1
        if (event.at === clock) process.kill()
      }
      const life = { start: judge.now, from: done, steps: steps.slice(done), isKilled: true }
      if ((await process.live({ ...life, directory: join(root, storeName) }, hear)) !== undefined) {
        process.rest()
        // Otherwise it came back with the call that was cut short, and the next round goes on from there.
        isOver = done === steps.length
        continue
      }
      const { by, how } = await process.ended
      if (by !== 'kill') judge.witness({ kind: 'unusable', text: `its process ${how}` })
      kills += 1
    }
  })
  return {
    finding: judge.finding,
    steps,
    end: clock === undefined ? [] : [clock],
    told: tell(judge.events),
    counts: { kills },
  }
}

/** The history with some deaths in it: at failpoints, where the storage has some, and right after calls. */
async function withDeaths(target: Target, steps: readonly Step[], rarest: Rarest): Promise<readonly Step[]> {
  const calls: string[] = []
  const hits = await inScratch(async (root) => {
    const process = StorageProcess.take(target)
    const hits = await process.live({ directory: join(root, storeName), steps }, (event) => {
      if (event.kind === 'begun') calls.push(JSON.stringify(event.move.call ?? event.move.kind))
    })
    if (hits !== undefined) process.rest()
    return hits ?? []
  })
  const words = calls.map(wordsIn)
  const inside = hits.flatMap((count, at) =>
    Array.from({ length: count }, (_, hit) => [`${hit} ${words[at]}`, { at, hit }] as const),
  )
  const faults = new Map(
    rarest.choose(new Map(inside), deaths.inside).map(({ at, hit }) => [at, 1 + 3 * hit]),
  )
  const after = new Map(words.map((word, at) => [`after ${word}`, at]))
  const last = new Set(rarest.choose(after, deaths.after))
  return steps
    .slice(0, Math.max(...faults.keys(), ...last) + 1)
    .flatMap((step, at) => [
      [faults.get(at) ?? 0, ...step.slice(1)],
      ...(last.has(at) ? [numbersOf('crash')] : []),
    ])
}

/** What kind of call it is, and what it is made of, whatever its values. */
function wordsIn(call: string): string {
  return [...new Set(call.match(/"kind":"\w+"/g) ?? [call])].join()
}

export const killed: Ending = {
  name: 'kill',
  whyNot: whyNotKilled,
  async *trials(target, seed, signal) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const rarest = new Rarest()
    const draw = seeded(seed)
    for (let at = 0; !signal.aborted; at++) {
      const steps = drawSteps(subject, { seed: seed + at, length: stepsMax })
      if (at % 4 === 3) yield await kill(target, steps, draw(steps.length))
      else yield await kill(target, await withDeaths(target, steps, rarest))
    }
  },
  again: (target, steps, [clock]) => kill(target, steps, clock),
}
