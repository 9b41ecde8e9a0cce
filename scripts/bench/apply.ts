// Measures what an Applier costs for each command, beside a loop that only reads the entries.
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { type Command, FileStateMachine } from 'holdfast/kv'
import { type RaftEntry, RaftStorage } from 'holdfast/raft'
import { Applier, type StateMachine } from 'holdfast/state-machine'
import type { Print } from './publish.ts'
import { formatFigure, quantileOf } from './statistics.ts'

const commandCount = 100_000
const rounds = 3
const commandsPerCall = [1, 100]

const median = (samples: number[]) => quantileOf(samples, 0.5)

type CreateMachine = (storage: RaftStorage) => StateMachine<Command, unknown>

/** It has the codec of the key-value store, and does nothing else. */
const idleMachine: CreateMachine = (storage) => ({
  codec: new FileStateMachine(storage).codec,
  applyBatch: (commands) => commands.map(() => undefined),
  snapshot: () => ({ data: [new Uint8Array()] }),
  restore() {},
})

/** Returns the microseconds for each command, to encode it and to apply it. */
async function measure(directory: string, createMachine: CreateMachine | undefined, perCall: number) {
  const storage = RaftStorage.open(directory, { create: true })
  const { applier } = await Applier.open(storage, (createMachine ?? idleMachine)(storage))
  const value = Buffer.alloc(100)
  const commands = Array.from(
    { length: commandCount },
    (_, at): Command => ({ kind: 'put', key: Buffer.from(`key ${at}`), value }),
  )

  const encodingAt = performance.now()
  const entries = commands.map(
    (command, at): RaftEntry => ({
      index: at + 1,
      term: 1,
      kind: 'command',
      data: applier.encode(command).data,
    }),
  )
  const encodeMs = performance.now() - encodingAt
  await storage.save({ hardState: { currentTerm: 1, votedFor: 1 }, entries })

  let count = 0
  const applyingAt = performance.now()
  for (let index = perCall; index <= commandCount; index += perCall) {
    const done = createMachine
      ? await applier.apply({ index, term: 1 })
      : storage.log.entries(index - perCall + 1, index + 1)
    count += done.length
  }
  const applyMs = performance.now() - applyingAt
  assert.equal(count, commandCount)
  await applier.close()
  rmSync(directory, { recursive: true })
  return { encodeUs: (1000 * encodeMs) / commandCount, applyUs: (1000 * applyMs) / commandCount }
}

export async function benchApply(root: string, print: Print) {
  const rows: [string, CreateMachine | undefined][] = [
    ['Only `log.entries`', undefined],
    ['`apply`, to a machine that does nothing', idleMachine],
    ['`apply`, to a `FileStateMachine`', (storage) => new FileStateMachine(storage)],
  ]
  const encodeUs: number[] = []
  print(
    `| µs for each put of 100 B | ${commandsPerCall.map((count) => `${count} in a call`).join(' | ')} |\n| --- | --- | --- |`,
  )
  for (const [label, createMachine] of rows) {
    const cells: string[] = []
    for (const perCall of commandsPerCall) {
      const results = []
      for (let round = 0; round < rounds; round++)
        results.push(await measure(join(root, 'apply'), createMachine, perCall))
      cells.push(formatFigure(median(results.map(({ applyUs }) => applyUs))))
      encodeUs.push(...results.map((result) => result.encodeUs))
    }
    print(`| ${label} | ${cells.join(' | ')} |`)
  }
  print(`\n\`encode\` takes ${formatFigure(median(encodeUs))} µs for each command.`)
}
