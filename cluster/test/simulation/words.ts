/** A small state machine, and a short simulation of it in which tests change one thing. */
import { json } from 'node:stream/consumers'
import { type SimulateOptions, simulate } from '../../src/index.ts'
import type { SimpleMachine } from '../../src/replica/index.ts'

export interface Words extends SimpleMachine<string, unknown> {
  words: Set<string>
}

export type Changes = Partial<Words> & ThisType<Words>

export function createWords(changes: Changes = {}): Words {
  return {
    words: new Set(),
    apply(word) {
      this.words.add(word)
    },
    save() {
      return [Buffer.from(JSON.stringify([...this.words]))]
    },
    async load(data) {
      this.words = new Set((await json(data)) as string[])
    },
    ...changes,
  }
}

export const commands = (random: () => number): string => `€€€${Math.floor(random() * 1000)}`
const observe = ({ words }: { words: Set<string> }): unknown => words
export const quick = { commands, seed: 1, seeds: 20, members: 1, faults: [], shrink: false }

export function run(changes: Changes, options: Partial<SimulateOptions<string, Words>> = {}) {
  return simulate({ ...quick, machine: () => createWords(changes), observe, ...options })
}
