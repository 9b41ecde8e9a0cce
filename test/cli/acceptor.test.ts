/** The commands on the node of an `Acceptor`, with a snapshot and a key-value store. */
import { renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { HoldfastError } from '../../src/api/holdfast.ts'
import { FileStateMachine } from '../../src/api/kv.ts'
import { Acceptor } from '../../src/api/paxos.ts'
import { Applier } from '../../src/api/state-machine.ts'
import { Path } from '../../src/base/files/index.ts'
import { exitCodeForChecks, verifyStores } from '../../src/cli/check-stores.ts'
import { fastDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'
import { corruptText } from './nodes.ts'

const round = { configId: 0, n: 2, priority: 3, pid: 4 }
const promise = { ...round, n: 5 }

/** Leaves a snapshot of 2 entries, which are trimmed, a state of 3, and an undecided fourth entry. */
async function stoppedAcceptor() {
  const directory = fastDirectory()
  const acceptor = Acceptor.open(directory, { create: true })
  await using applier = (await Applier.open(acceptor, new FileStateMachine(acceptor))).applier
  const entries = ['a', 'b', 'c', 'd'].map(
    (key) => applier.encode({ kind: 'put', key: Buffer.from(key), value: Buffer.from(`value ${key}`) }).data,
  )
  for (const decided of [2, 3]) {
    await acceptor.accept({ kind: 'entries', ballot: round, round, from: 0, entries, end: 4, decided })
    await applier.apply()
    if (decided === 2) await applier.compact({ keepPrevious: false })
  }
  await acceptor.prepare(promise)
  return { directory, entries }
}

async function runJson(...args: string[]) {
  const { code, stdout } = await run([...args, '--json'])
  return { code, ...JSON.parse(stdout) }
}

const exitCodeOf = async (directory: string) => exitCodeForChecks(await verifyStores(new Path(directory)))

async function opens(directory: string): Promise<boolean> {
  try {
    const acceptor = Acceptor.open(directory)
    await (await Applier.open(acceptor, new FileStateMachine(acceptor))).applier.close()
    return true
  } catch (error) {
    if (error instanceof HoldfastError) return false
    throw error
  }
}

test('inspect shows the ballots, the indexes, the snapshot and the state', async () => {
  const indexes = { decidedIndex: 3, firstIndex: 2, nextIndex: 4 }
  expect(await runJson('inspect', (await stoppedAcceptor()).directory)).toMatchObject({
    code: 0,
    stores: [
      { kind: 'Paxos acceptor', summary: { promise, acceptedRound: round, ...indexes } },
      { kind: 'snapshots', summary: { newest: { index: 2, term: 0 } } },
      { kind: 'state machine on files', summary: { applied: { index: 3, term: 0 }, keys: 3 } },
    ],
  })
})

test('dump prints the exact bytes of each entry, and none of the metadata', async () => {
  const { directory, entries } = await stoppedAcceptor()
  const { code, stdout } = await run(['dump', directory, '--json'])
  const lines = stdout.trim().split('\n')
  const expected = entries.map((data, index) => ({
    index,
    bytes: data.length,
    base64: Buffer.from(data).toString('base64'),
  }))
  expect([code, lines.map((line) => JSON.parse(line))]).toEqual([0, expected.slice(2)])
})

test('verify prints the position, and finds a corrupt entry', async () => {
  const { directory } = await stoppedAcceptor()
  const position = { acceptedRound: round, nextIndex: 4, decidedIndex: 3 }
  expect(await runJson('verify', directory)).toMatchObject({
    code: 0,
    stores: [{ kind: 'Paxos acceptor', items: 2, position }, { items: 1 }, { items: 3 }],
  })
  corruptText(directory, 'value d')
  expect(await exitCodeOf(directory)).toBe(1)
})

test.each([
  [['state'], 0],
  [['snapshots'], 3],
  [['state', 'snapshots'], 3],
])('without %j, verify exits with %i, and passes exactly if the node opens', async (names, code) => {
  const { directory } = await stoppedAcceptor()
  for (const name of names) rmSync(join(directory, name), { recursive: true })
  expect([await exitCodeOf(directory), await opens(directory)]).toEqual([code, code === 0])
})

test.each(['state', 'snapshots'])('verify refuses the %s of another acceptor', async (name) => {
  const [{ directory }, other] = [await stoppedAcceptor(), await stoppedAcceptor()]
  rmSync(join(directory, name), { recursive: true })
  renameSync(join(other.directory, name), join(directory, name))
  expect([await exitCodeOf(directory), await opens(directory)]).toEqual([1, false])
})
