/** Checks that an error reaches every kind of call that changes a file, with both recorders. */
import { expect, test } from 'vitest'
import { commandUrl } from '../../dist/adapters/index.js'
import { loadSubject } from '../../dist/core/adapter.js'
import { drawSteps } from '../../dist/core/draw-steps.js'
import { aim, type Injection, listInjections, noFault, tamperingFor } from '../../dist/faults/injection.js'
import { newScenario, Recording } from '../../dist/recording/recording.js'
import type { RecorderName } from '../../dist/recording/target.js'
import { syscallEffects } from '../../dist/trace/syscall-replayer.js'
import { projectPath } from '../support/command.ts'
import { python } from '../support/python.ts'

/** A store that changes a file with an `opaque` call cannot be recorded. The others change nothing. */
const exemptKinds = ['read', 'map', 'changeDirectory', 'duplicate', 'seek', 'opaque']
const changingKinds = new Set([...syscallEffects.values()].filter((kind) => !exemptKinds.includes(kind)))

const nodeStore = new URL('../stores/every-change.mjs', import.meta.url).href

/** Injects each fault once into each call of a step. Returns the injections that have hit their call. */
async function injectAll(recorder: RecorderName, adapterUrl: string): Promise<Injection[]> {
  const subject = await loadSubject('key-value', adapterUrl)
  const steps = drawSteps(subject, { seed: 1, length: 3, without: ['crash', 'reopen'] })
  const scenario = await newScenario({ kind: 'key-value', adapterUrl, recorder }, steps)
  const all = listInjections(await Recording.of(scenario, noFault)).filter(({ call }) => !call.isPassive)
  const keyOf = ({ fault, call }: Injection) => `${fault} ${call.name} ${call.path === 'store/copy'}`
  const hits: Injection[] = []
  for (const injection of all.filter((one) => one === all.find((other) => keyOf(other) === keyOf(one)))) {
    const attempt = aim([injection], [], { seed: 1, runsOn: false })
    const [hit] = (await Recording.of(scenario, tamperingFor(attempt, undefined))).faults
    expect(hit?.name, injection.site).toBe(injection.call.name)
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
