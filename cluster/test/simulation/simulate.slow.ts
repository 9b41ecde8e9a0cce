/** Checks that `simulate` detects typical bugs in application state machines, and accepts correct ones. */
import { buffer, json } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { gunzip, gzip } from 'node:zlib'
import { type Command, FileStateMachine } from 'holdfast/kv'
import type { StateMachine } from 'holdfast/state-machine'
import { expect, test } from 'vitest'
import { type SimulateOptions, simulate } from '../../src/index.ts'
import type { SimpleMachine } from '../../src/replica/index.ts'
import { engineTest, forEachProtocol } from '../engines/engine-test.ts'

interface Words extends SimpleMachine<string, unknown> {
  words: Set<string>
}

type Changes = Partial<Words> & ThisType<Words>

function createWords(changes: Changes = {}): Words {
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

const commands = (random: () => number): string => `€€€${Math.floor(random() * 1000)}`
const observe = ({ words }: { words: Set<string> }): unknown => words
const quick = { commands, seed: 1, seeds: 20, members: 1, faults: [], shrink: false }

function run(changes: Changes, options: Partial<SimulateOptions<string, Words>> = {}) {
  return simulate({ ...quick, machine: () => createWords(changes), observe, ...options })
}

const bugs: Record<string, readonly [Changes, RegExp, Partial<SimulateOptions<string, Words>>?]> = {
  'a random result': [
    { apply: () => Math.random() },
    /another result.*\n {2}result: expected [\d.]+, got [\d.]+/,
  ],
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

engineTest('detects a snapshot that reads the live state while batches continue', async () => {
  const machine = () =>
    createBatchedWords((simple) => ({
      snapshot: (at) => ({
        data: (async function* () {
          yield* await simple.save(at)
        })(),
      }),
    }))
  const simulation = simulate({ ...quick, machine, observe: ({ simple }) => simple.words, faults: ['crash'] })
  await expect(simulation).rejects.toThrow(/expected nothing, got true/)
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

engineTest('accepts errors as results, and restores the global clock', async () => {
  const real = Date
  const report = await run({ apply: () => new Error('sold out') }, { seeds: 1, members: 2 })
  expect(report.commands).toBeGreaterThan(0)
  expect(Date).toBe(real)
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

test.each([
  { machine: {} },
  { protocol: 'zab' },
  { members: 0 },
  { seeds: 1.5 },
  { seed: -1 },
  { faults: ['flood'] },
  { runs: 1 },
])('rejects the option %j', async (options) => {
  const expected = { name: 'InvalidArgumentError', argument: Object.keys(options)[0] }
  await expect(run({}, options as object)).rejects.toMatchObject(expected)
})
