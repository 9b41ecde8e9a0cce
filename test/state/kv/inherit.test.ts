/** A key-value store that is given a storage in place of a directory. */
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { InvalidArgumentError, MemoryLog, type StoreObserver } from '../../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../../src/api/kv.ts'
import { PaxosStorage } from '../../../src/api/paxos.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { oddValues } from '../../support/odd-values.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

const create = { create: true }
const owner = { storeId: 'log' }
const machines = Object.entries({ FileStateMachine, LmdbStateMachine })
const storages = Object.entries({
  RaftStorage: (directory: string, options: object) => RaftStorage.open(directory, options),
  PaxosStorage: (directory: string, options: object) => PaxosStorage.open(directory, options),
})

/**
 * Returns options whose failpoints fail the first open of a state, and the state's events that they observe.
 */
function instruments(name: string) {
  const events: string[] = []
  const observer: StoreObserver = {
    onFailure: ({ log, store, reason }) => void (store === 'state' && events.push(`${log} ${reason}`)),
  }
  const failpoints = new FailpointRegistry()
  failpoints.arm('state.open', '1*return')
  return { events, options: { ...create, name, observer, failpoints } }
}

describe.each(storages)('on a %s', (_, open) => {
  test.each(machines)('%s inherits the directory, name, observer and failpoints', async (_, Machine) => {
    const { events, options } = instruments('node')
    using storage = open(fastDirectory(), options)
    await expect(new Machine(storage).disk.open(owner)).rejects.toThrow('injected at state.open')
    expect(events).toEqual(['node injected'])
    await using machine = new Machine(storage, { name: undefined })
    await machine.disk.open(owner)
    expect(machine.name).toBe('node')
    expect(readdirSync(storage.stateDirectory)).toContain('holdfast.lock')
  })

  test.each(machines)('the options of a %s win', async (_, Machine) => {
    const [inherited, own] = [instruments('node'), instruments('own')]
    inherited.options.failpoints = new FailpointRegistry()
    using storage = open(fastDirectory(), inherited.options)
    await expect(
      new Machine(storage, { ...own.options, create: undefined }).disk.open(owner),
    ).rejects.toThrow('injected at state.open')
    expect([inherited.events, own.events]).toEqual([[], ['own injected']])
  })

  test('FileStateMachine inherits the file system, unless it has its own', async () => {
    const [directory, fileSystem, own] = [
      join(fastDirectory(), 'node'),
      new SimulatedDisk(),
      new SimulatedDisk(),
    ]
    using storage = open(directory, { ...create, fileSystem })
    const hasState = () =>
      [fileSystem, own].map((disk) => disk.statSync(storage.stateDirectory) !== undefined)
    await using first = new FileStateMachine(storage, { fileSystem: own })
    await first.disk.open(owner)
    expect(hasState()).toEqual([false, true])
    await using second = new FileStateMachine(storage)
    await second.disk.open(owner)
    expect([...hasState(), existsSync(directory)]).toEqual([true, true, false])
  })

  test('LmdbStateMachine refuses a simulated disk', () => {
    using storage = open(join(fastDirectory(), 'node'), { ...create, fileSystem: new SimulatedDisk() })
    const construct = () => new LmdbStateMachine(storage)
    expect(construct).toThrow(InvalidArgumentError)
    expect(construct).toThrow('Use a FileStateMachine')
  })
})

test.each(machines)('%s refuses an invalid home or options', (_, Machine) => {
  using storage = RaftStorage.open(fastDirectory(), create)
  using assembled = new PaxosStorage({ log: new MemoryLog() })
  for (const home of [
    ...oddValues.filter((value) => value !== 'text'),
    storage.logStore,
    storage.log,
    assembled,
  ])
    expect(() => new Machine(home as never)).toThrow(InvalidArgumentError)
  for (const options of [
    ...oddValues.filter((value) => value !== undefined),
    { name: null },
    { observer: 1 },
    create,
  ])
    expect(() => new Machine(storage, options as never)).toThrow(InvalidArgumentError)
})
