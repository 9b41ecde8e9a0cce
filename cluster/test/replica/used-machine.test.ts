import { text } from 'node:stream/consumers'
import { InvalidArgumentError } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { describe, expect, test } from 'vitest'
import { toStateMachine } from '../../src/replica/index.ts'
import { ListMachine, openLeader } from './test-replica.ts'

class Shorthand {
  commands: string[] = []
  apply = (command: string): number => this.commands.push(command)
  save = (): Uint8Array[] => [Buffer.from(this.commands.join())]
  load = async (data: AsyncIterable<Uint8Array>): Promise<void> => {
    this.commands = (await text(data)).split(',')
  }
}

describe.for([
  ['a full machine', () => new ListMachine(), false],
  ['a shorthand machine', () => new Shorthand(), false],
  ['a machine that a member has converted', () => new Shorthand(), true],
] as const)('%s in memory', ([, create, isConverted]) => {
  const open = (machine: ListMachine | Shorthand, logDisk?: SimulatedDisk) =>
    openLeader({
      machine: (isConverted ? toStateMachine(machine) : machine) as ListMachine,
      ...(logDisk && { logDisk: logDisk.kill() }),
    })

  test.for(['close', 'abort'] as const)('is refused after %s, on its own log and on another', async (end) => {
    const machine = create()
    const { replica, run, logDisk } = await open(machine)
    await run('a')
    await replica[end]()
    await expect(open(machine, logDisk)).rejects.toThrow(InvalidArgumentError)
    await expect(open(machine)).rejects.toThrow('a second time')
    expect(machine.commands).toEqual(['a'])
  })

  test('is accepted if a snapshot replaces its state, and is then used as well', async () => {
    const [machine, restored] = [create(), create()]
    const { replica, run, logDisk } = await open(machine)
    await run('a')
    await replica.takeSnapshot()
    const withSnapshotOnly = await open(restored, logDisk)
    await withSnapshotOnly.replica.close()
    await expect(open(restored)).rejects.toThrow('a second time')
    await expect(open(machine, withSnapshotOnly.logDisk)).rejects.toThrow('replica or member has it')
    await replica.close()
    const reopened = await open(machine, withSnapshotOnly.logDisk)
    await reopened.run('b')
    expect(machine.commands).toEqual(['a', 'b'])
  })

  test('is accepted again if nothing was applied to it', async () => {
    const machine = create()
    await (await open(machine)).replica.close()
    await (await open(machine)).run('a')
    expect(machine.commands).toEqual(['a'])
  })
})

test('a machine on disk can be opened again', async () => {
  const machine = new ListMachine(new SimulatedDisk())
  const { replica, run, logDisk } = await openLeader({ machine })
  await run('a')
  await replica.close()
  await (await openLeader({ machine, logDisk: logDisk.kill() })).run('b')
  expect(machine.commands).toEqual(['a', 'b'])
})
