/** Checks the error messages for invalid adapters. */

import { deflateSync } from 'node:zlib'
import { expect, onTestFinished, test, vi } from 'vitest'
import { needs } from '../../../test/support/needs.ts'
import { commandUrl, defineAdapter, storageKinds } from '../../src/adapters/index.ts'
import { keyValueKind } from '../../src/adapters/key-value.ts'
import { Draw, recorded, seeded } from '../../src/core/draw.ts'
import { drawHistory, drawLongHistory } from '../../src/core/draw-steps.ts'
import { Oracle } from '../../src/core/oracle.ts'
import { attempt, replayScript } from '../../src/core/run.ts'
import type { AnySubject } from '../../src/core/subject.ts'
import { identifyValue, valueToBytes } from '../../src/core/values.ts'
import { runInProcess } from '../../src/faults/in-process.ts'
import { logAdapter } from '../../src/holdfast/subjects/index.ts'
import { adapterSubject } from '../support/adapter-subject.ts'

const valid = { name: 'mine', kind: 'log', open: () => 0, append: () => 0, read: () => ({ entries: [] }) }

test.each([
  [{ kind: 'logs' }, 'Unknown kind "logs": expected one of log, key-value, raft, paxos'],
  [{ read: undefined }, 'Adapter "mine" of kind log is missing required methods: read'],
  [{ trim: null }, 'Invalid adapter property "trim": expected function'],
  [{ trimIsHint: true }, 'Adapter "mine" sets trimIsHint, but has no trim'],
  [{ apend: () => 0 }, 'Adapter "mine" of kind log has unknown property "apend"'],
])('defineAdapter() rejects %o', (overrides, message) => {
  expect(() => defineAdapter({ ...valid, ...overrides } as never)).toThrow(message)
})

test.each([
  ['echo hello', 'Invalid reply to hello: expected a JSON object, got hello'],
  ['sh -c "echo no such file >&2"', 'Before replying to hello, the command exited with code 0: no such file'],
])('rejects a command that does not implement the line protocol: %s', async (command, message) => {
  needs('a POSIX shell')
  await expect(commandUrl(command)).rejects.toThrow(message)
})

test('refuses a command on Windows, and names a way out', async () => {
  vi.spyOn(process, 'platform', 'get').mockReturnValue('win32')
  await expect(commandUrl('store.exe')).rejects.toThrow(/on Windows.*WSL/)
})

const subjectOf = (overrides: object) =>
  defineAdapter({ ...valid, ...overrides } as never).subjects.log as AnySubject

test('a method has 30 seconds, and its timeout names it', async () => {
  vi.useFakeTimers()
  onTestFinished(() => void vi.useRealTimers())
  const result = attempt(() => subjectOf({ open: () => new Promise(() => undefined) }).open('.', {} as never))
  await vi.advanceTimersByTimeAsync(60_000)
  expect(await result).toEqual({ threw: 'Error: open() timed out after 30 s', facts: { isHang: true } })
})

test('the histories of a default run reach the limits of a store', async () => {
  const reached = new Set<string>()
  let log = { firstIndex: 0, entries: [] as string[] }
  const subject = subjectOf({
    anyFirstIndex: true,
    binaryValues: true,
    read: () => log,
    append(_: unknown, added: typeof log) {
      log = { ...log, ...added, entries: [...log.entries, ...added.entries] }
      if (log.firstIndex + log.entries.length > 2 ** 32) reached.add('high')
      if (log.entries.length >= 2000) reached.add('many')
      for (const bytes of added.entries.map((text) => Buffer.from(text, 'base64'))) {
        if (bytes.length === 0 || bytes.length > 10 * 2 ** 20) reached.add(bytes.length ? 'huge' : 'empty')
        if (bytes.includes(0) && bytes.includes(0xff)) reached.add('binary')
      }
    },
    readRange(_: unknown, { from, to }: { from: number; to: number }) {
      reached.add('partial')
      return { entries: log.entries.slice(from - log.firstIndex, to - log.firstIndex) }
    },
  })
  for (let at = 0; at < 6; at++) {
    log = { firstIndex: 0, entries: [] }
    const script = replayScript(subject, drawHistory(subject, seeded(at), at).steps)
    expect((await runInProcess(subject, script, true)).violation).toBeUndefined()
  }
  expect([...reached].sort()).toEqual(['binary', 'empty', 'high', 'huge', 'many', 'partial'])
})

const kinds = Object.keys(storageKinds) as (keyof typeof storageKinds)[]

test.each([
  ...kinds.map((kind) => [`a ${kind} store`, adapterSubject(kind)] as const),
  ...Object.entries(logAdapter('mine', () => expect.unreachable()).subjects),
])('the long history gives %s thousands of items and over 1 MiB, and removes many', (_, subject) => {
  const steps = drawLongHistory(seeded(1))
  const script = replayScript(subject, steps)
  const sizes: number[] = []
  let state = subject.initial
  let bytes = 0
  for (let at = 0; at < steps.length - 1; at++) {
    const call = script(state, at)?.call
    for (const [, size] of JSON.stringify(call).matchAll(/v\d+\.\d+:(\d+)/g)) bytes += Number(size)
    state = subject.apply(state, call).state
    sizes.push((Array.isArray(state) ? state : state.entries).length)
  }
  expect(bytes).toBeGreaterThan(2 ** 20)
  expect(Math.max(...sizes)).toBeGreaterThan(2000)
  expect(sizes.filter((size, at) => size < (sizes[at - 1] ?? 0)).length).toBeGreaterThan(30)
})

test.each(kinds)('every seed gives a %s store exactly one value above 10 MiB', (kind) => {
  const subject = adapterSubject(kind)
  for (let seed = 0; seed < 100; seed++) {
    const { steps } = drawHistory(subject, seeded(seed), 5)
    const script = replayScript(subject, steps)
    const sizes: number[] = []
    let state = subject.initial
    for (const at of steps.keys()) {
      const action = script(state, at)
      if (action?.kind !== 'call') continue
      state = subject.apply(state, action.call).state
      for (const [, size] of JSON.stringify(action.call).matchAll(/v\d+\.\d+:(\d+)/g))
        sizes.push(Number(size))
    }
    expect(
      sizes.filter((size) => size > 10 * 2 ** 20),
      `seed ${seed}`,
    ).toHaveLength(1)
  }
})

test('entries that are missing from the middle of a log count as lost', () => {
  const subject = subjectOf({})
  const oracle = new Oracle(subject, { first: 0, entries: ['a', 'b', 'c'], trimmed: [] })
  oracle.record({ kind: 'opened', observed: subject.observe({ first: 0, entries: ['a', 'c'] }) })
  expect(oracle.violation).toEqual({
    followsOverlap: false,
    rule: 'lost',
    text: 'entry 1 is c, expected b',
    item: 'entry 1',
  })
})

test.each([1, 2, 500])('the ordinary choice %i does not reach an extreme after shrinking', (choice) => {
  expect(new Draw(recorded([choice])).reaches('many entries')).toBe(false)
})

test("the values for stores with Holdfast's interfaces are incompressible, and show damage", () => {
  const bytes = valueToBytes('v1.0:5000')
  expect(deflateSync(bytes).length).toBeGreaterThan(4500)
  expect(identifyValue(bytes)).toBe('v1.0:5000')
  expect(identifyValue(bytes.fill(0, 4990))).toBe('5000 unrecognized bytes')
})

test('a report quotes only the keys that would be hard to see', () => {
  const { observe } = keyValueKind.model({ has: () => false } as never)
  const state = ['', 'a b', 'a\0', 'k1', 'ü"'].map((key) => [key, 'v'] as const)
  expect(Object.keys(observe(state))).toEqual(['key ""', 'key "a b"', 'key "a\\u0000"', 'key k1', 'key ü"'])
})
