/** Checks that `simulate` detects typical bugs in application state machines, and accepts correct ones. */
import { buffer, json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gunzip, gzip } from 'node:zlib'
import { type Command, FileStateMachine } from 'holdfast/kv'
import type { StateMachine } from 'holdfast/state-machine'
import { expect } from 'vitest'
import { type SimulateOptions, simulate } from '../../src/index.ts'
import { concatChunks } from '../../src/simulation/tested-machine.ts'
import { engineTest, forEachProtocol } from '../engines/engine-test.ts'
import { type Changes, commands, createWords, quick, run, type Words } from './words.ts'

const bugs: Record<string, readonly [Changes, RegExp, Partial<SimulateOptions<string, Words>>?]> = {
  'a result from Date.now()': [{ apply: () => Math.floor(Date.now() / 1e9) }, /another result/],
  'a result from new Date()': [{ apply: () => new Date().getFullYear() }, /another result/],
  'a result from Date()': [{ apply: () => Date().split(' ')[3] }, /another result/],
  'a save that loses everything': [
    { save: () => [Buffer.from('[]')] },
    /after restoring a snapshot differs .*\n {2}state\.has\("€€€\d+"\): expected true, got nothing/,
  ],
  'a save that never changes, without observe': [
    { save: () => [Buffer.from('[]')] },
    /the snapshot never changed/,
    { observe: undefined, seeds: 1 },
  ],
  'a load that does nothing, without observe': [
    { load: () => undefined },
    /snapshot: expected bytes/,
    { observe: undefined },
  ],
  'a load that decodes each chunk separately': [
    {
      async load(data) {
        let text = ''
        for await (const chunk of data) text += Buffer.from(chunk).toString()
        this.words = new Set(JSON.parse(text))
      },
    },
    /after restoring a snapshot differs/,
  ],
  'a load that keeps the old state': [
    {
      apply(word) {
        this.words = new Set([word])
      },
      async load(data) {
        for (const word of (await json(data)) as string[]) this.words.add(word)
      },
    },
    /after restoring a snapshot differs/,
    { members: 3, faults: ['partition'] },
  ],
}

engineTest.each(Object.entries(bugs))('detects %s', async (_, [changes, expected, options]) => {
  await expect(run(changes, options)).rejects.toThrow(expected)
})

function createBatchedWords(changes: (simple: Words) => Partial<StateMachine<string, unknown>>) {
  const simple = createWords()
  const machine: StateMachine<string, unknown> = {
    applyBatch: (batch) => batch.map((at) => simple.apply(at.command, at)),
    snapshot: async (at) => ({ data: await simple.save(at) }),
    restore: (data, at) => simple.load(data, at),
  }
  return { ...machine, ...changes(simple), simple }
}

engineTest('a snapshot may read the live state, unless it claims to be pinned', async () => {
  const simulateWith = (isPinned: boolean) => {
    const machine = () =>
      createBatchedWords((simple) => ({
        snapshot: (at) => ({
          data: (async function* () {
            yield await concatChunks(await simple.save(at))
          })(),
          isPinned,
        }),
      }))
    return simulate({ ...quick, machine, observe: ({ simple }) => simple.words, faults: ['crash'] })
  }
  await simulateWith(false)
  await expect(simulateWith(true)).rejects.toThrow(/expected nothing, got true/)
})

engineTest('detects an applyBatch that does not await its results', async () => {
  const machine = () =>
    createBatchedWords((simple) => ({
      applyBatch: (batch) => batch.map(async (at) => simple.apply(at.command, at)),
    }))
  await expect(simulate({ ...quick, machine })).rejects.toThrow(/without promises/)
})

engineTest('detects an on-disk machine whose files are not durable', async () => {
  const simulation = simulate({
    ...quick,
    faults: ['blackout'],
    machine: ({ fileSystem, directory }) =>
      createBatchedWords(() => ({
        applyBatch(batch, { index, term, time }) {
          fileSystem.mkdirSync(`${directory}/${JSON.stringify({ index, term, time })}`)
          return batch.map(() => undefined)
        },
        disk: {
          open: () =>
            JSON.parse(fileSystem.readdirSync(directory).at(-1)?.name ?? '{"index":0,"term":0,"time":0}'),
          flush: () => undefined,
          close: () => undefined,
        },
      })),
  })
  await expect(simulation).rejects.toThrow(/reopened at index \d+, but index \d+ was durable/)
})

engineTest('minimizes the trace, and reproduces it from the seed', async () => {
  const apply = (word: string): void => {
    if (word.endsWith('7')) throw new Error('no sevens')
  }
  const fail = () => run({ apply }, { shrink: true, faults: ['crash', 'slow disk'] }).catch(String)
  const message = await fail()
  expect(message).toMatch(/threw at index \d+: no sevens.*\nTrace:\n.* starts\n(.* end\n)?.*7'\nTo reproduce/)
  expect(await fail()).toBe(message)
})

engineTest('accepts a machine that no longer implements version 1', async () => {
  const withoutOldRules: Changes = {
    version: 2,
    minVersion: 2,
    save(at) {
      expect(at.version).toBe(2)
      return createWords().save.call(this, at)
    },
  }
  expect((await run(withoutOldRules, { seeds: 1, observe: undefined })).commands).toBeGreaterThan(0)
})

engineTest('accepts a machine that waits for real I/O', async () => {
  const compressed: Changes = {
    async *save() {
      yield await promisify(gzip)(JSON.stringify([...this.words]))
    },
    async load(data) {
      this.words = new Set(JSON.parse(`${await promisify(gunzip)(await buffer(data))}`))
    },
  }
  expect((await run(compressed, { seeds: 1 })).commands).toBeGreaterThan(0)
})

forEachProtocol((protocol, test) => {
  test('runs the key-value store through power failures', async () => {
    const report = await simulate({
      protocol,
      machine: ({ directory, fileSystem }) =>
        new FileStateMachine(directory, { fileSystem, segmentBytes: 8192 }),
      commands: (random): Command => ({
        kind: 'put',
        key: Buffer.from(commands(random)),
        value: Buffer.of(1),
        ttlMs: 500,
      }),
      observe: (store) => store.digest({ deep: true }),
      faults: ['crash in write', 'crash in install'],
      members: 3,
      seed: 1,
      seeds: 2,
    })
    expect(report.crashesInWrites).toBeGreaterThan(0)
  })
})
