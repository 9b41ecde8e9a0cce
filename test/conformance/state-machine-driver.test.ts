/** Checks that the verdict on a state machine does not depend on the speed of the machine that tests it. */
import { FailpointRegistry } from 'holdfast/failpoints'
import { expect, onTestFinished, test, vi } from 'vitest'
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

test.each([
  ['files', openFiles],
  ['LMDB', openLmdb],
])('a view that expires between two reads is no finding: %s', async (_, create) => {
  const driver = await openDriver(create)
  const observed = driver.observe()
  vi.advanceTimersByTime(10_000)
  expect(driver.observe()).toEqual(observed)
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
