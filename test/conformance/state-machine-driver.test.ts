/** Checks how the driver tests the isolation of a view, however slow the machine that runs the test. */
import { FailpointRegistry } from 'holdfast/failpoints'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { open as openFiles } from '../../conformance/src/holdfast/stores/file-state-machine.ts'
import { open as openLmdb } from '../../conformance/src/holdfast/stores/lmdb-state-machine.ts'
import {
  type CreateStateMachine,
  openStateMachine,
} from '../../conformance/src/holdfast/subjects/state-machine-driver.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'

async function openDriver(create: CreateStateMachine) {
  const driver = await openStateMachine(create, temporaryDirectory(), new FailpointRegistry())
  vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] })
  onTestFinished(async () => {
    vi.useRealTimers()
    await driver.close()
  })
  return driver
}

describe.each([
  ['files', openFiles],
  ['LMDB', openLmdb],
])('%s', (_, create) => {
  // The driver reads a view of up to 9 s, so the first age fails if the store's views expire sooner.
  test.each([9000, 10_000])('a view that is %i ms old at the next read is no finding', async (ageMs) => {
    const driver = await openDriver(create)
    const observed = driver.observe()
    vi.advanceTimersByTime(ageMs)
    expect(driver.observe()).toEqual(observed)
  })
})

test('a view that shows a later write is reported as modified', async () => {
  const driver = await openDriver((...args) => {
    const machine = openFiles(...args)
    const view = machine.view.bind(machine)
    machine.view = () => Object.assign(view(), { scan: machine.scan.bind(machine) })
    return machine
  })
  driver.observe()
  await driver.perform({ kind: 'fill', count: 1 })
  expect(driver.observe()).toMatchObject({ 'the previous read view': 'modified' })
})

test('a view that expires too early fails the next read', async () => {
  const driver = await openDriver((...args) => {
    const machine = openFiles(...args)
    const view = machine.view.bind(machine)
    machine.view = () => {
      const created = view()
      setTimeout(() => created.release(), 8000)
      return created
    }
    return machine
  })
  driver.observe()
  vi.advanceTimersByTime(8000)
  expect(() => driver.observe()).toThrow('was released or has expired')
})
