/** Checks that an error reaches every kind of call that changes a file, with both recorders. */
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { commandUrl } from '../../dist/adapters/index.js'
import { loadSubject } from '../../dist/core/adapter.js'
import { drawSteps } from '../../dist/core/draw-steps.js'
import { aim, type Injection, listInjections, noFault, recordAttempt } from '../../dist/faults/injection.js'
import { newScenario, Recording } from '../../dist/recording/recording.js'
import type { RecorderName } from '../../dist/recording/target.js'
import { syscallEffects } from '../../dist/trace/syscall-replayer.js'
import { projectPath } from '../support/command.ts'
import { python } from '../support/python.ts'

/** A store that changes a file with an `opaque` call cannot be recorded. The others change nothing. */
const exemptKinds = ['read', 'map', 'changeDirectory', 'duplicate', 'seek', 'opaque']
const changingKinds = new Set([...syscallEffects.values()].filter((kind) => !exemptKinds.includes(kind)))

const nodeStore = new URL('../stores/every-change.mjs', import.meta.url).href
const settings = { seed: 1, runsOn: false }

async function listChanges(recorder: RecorderName, adapterUrl: string): Promise<Injection[]> {
  const subject = await loadSubject('key-value', adapterUrl)
  const steps = drawSteps(subject, { seed: 1, length: 3, without: ['crash', 'reopen'] })
  const scenario = await newScenario({ kind: 'key-value', adapterUrl, recorder }, steps)
  return listInjections(await Recording.of(scenario, noFault)).filter(({ call }) => !call.isPassive)
}

/** Injects each fault into each call of a step, and returns these injections. */
async function injectAll(recorder: RecorderName, adapterUrl: string): Promise<Injection[]> {
  const all = await listChanges(recorder, adapterUrl)
  const keyOf = ({ fault, call }: Injection) => `${fault} ${call.name} ${call.path === 'store/copy'}`
  const hits: Injection[] = []
  for (const injection of all.filter((one) => one === all.find((other) => keyOf(other) === keyOf(one)))) {
    const { name, path } = injection.call
    const attempt = aim([injection], [], settings)
    let [hit] = (await recordAttempt(attempt)).faults
    // strace selects an open by its number, and the number of opens before it varies as Node.js starts.
    const mayMiss = recorder === 'strace' && injection.fault === 'EMFILE'
    if (mayMiss && hit?.path !== path)
      [hit] = (await recordAttempt(aim([injection], [attempt], settings))).faults
    expect(hit, injection.site).toMatchObject({ name, path })
    hits.push(injection)
  }
  return hits
}

const kindsOf = (hits: readonly Injection[]) => new Set(hits.map(({ call }) => syscallEffects.get(call.name)))

/** The effect is what a cause names, as in "a failed write". */
const failuresOf = (hits: readonly Injection[], path: string): string[] =>
  hits.filter(({ call }) => call.path === path).map(({ fault, call }) => `${fault} ${call.effect}`)

test('the node recorder fails every kind of change that node:fs can make', async () => {
  const hits = await injectAll('node', nodeStore)
  // Node.js cannot allocate, and this recorder turns a copy into writes.
  expect(new Set([...kindsOf(hits), 'allocate', 'copy'])).toEqual(changingKinds)
  expect(failuresOf(hits, 'store/copy')).toEqual(
    expect.arrayContaining(['ENOSPC write', 'short write write']),
  )
})

test('strace fails every kind of change, and takes each way to copy for a write', async () => {
  const command = `${python} '${projectPath('conformance/test/stores/every-change.py')}'`
  const inNode = await injectAll('strace', nodeStore)
  const inPython = await injectAll('strace', await commandUrl(command))
  expect(kindsOf([...inNode, ...inPython])).toEqual(changingKinds)
  expect(failuresOf(inNode, 'store/copy')).toEqual(
    expect.arrayContaining(['ENOSPC write', 'short write write']),
  )
  for (const path of ['store/sent', 'store/copied'])
    expect(failuresOf(inPython, path), path).toEqual(['ENOSPC write', 'short write write'])
  expect(failuresOf(inPython, 'store/cloned')).toEqual(['ENOSPC write'])
  expect(failuresOf(inPython, 'store/named')).toContain('ENOSPC link')
})

async function listVaryingOpens(query = ''): Promise<Injection[]> {
  const store = new URL(`../stores/varying-opens.mjs?${query}`, import.meta.url)
  store.searchParams.set('counter', join(temporaryDirectory(), 'runs'))
  return (await listChanges('strace', store.href)).filter(({ fault }) => fault === 'EMFILE')
}

test('strace fails the intended open in a whole trace, although the opens before it vary', async () => {
  const opens = await listVaryingOpens()
  expect(opens.map(({ call }) => call.path)).toEqual(['store/first', 'store/second'])
  for (const injection of opens) {
    const attempt = aim([injection], [], settings)
    expect(attempt.scope).toBe('all')
    expect((await recordAttempt(attempt)).faults).toMatchObject([{ path: injection.call.path }])
  }
})

test('a run that misses its open is kept if the store has failed in it', async () => {
  const second = (await listVaryingOpens('bug')).slice(1)
  const run = await recordAttempt(aim(second, [], settings))
  expect(run.faults).toMatchObject([{ path: 'store/first' }])
  expect(run.oracle.violation).toBeDefined()
})
