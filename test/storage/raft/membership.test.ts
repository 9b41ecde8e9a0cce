/** A node with a key-value store restarts with the members that it has applied, or does not restart. */
import { expect, test } from 'vitest'
import { SimulatedDisk } from '../../../src/api/disk.ts'
import { FileStateMachine } from '../../../src/api/kv.ts'
import { type DurableState, RaftStorage } from '../../../src/api/raft.ts'
import { nodeWith, publish } from './fixtures.ts'

const key = Buffer.from('~members')
const refusal = { name: 'InvalidArgumentError', argument: 'stateMachine.membership' }

/** Starts a node, takes the steps, and returns its members. `keepsMembers` selects the form of the guides. */
async function run(fileSystem: SimulatedDisk, keepsMembers: boolean, steps: string): Promise<string> {
  using storage = RaftStorage.open('/node', { create: true, fileSystem })
  await using machine = new FileStateMachine(storage.stateDirectory, { fileSystem })
  await machine.disk.open({ storeId: storage.logStore.id })
  const membership = () => {
    const stored = machine.get(key)
    return stored && { bytes: stored.value }
  }
  storage.attachStateMachine(
    keepsMembers ? { durableApplied: () => machine.durableApplied(), membership } : machine,
  )
  let members = Buffer.from((await storage.recover()).membership ?? [])
  for (const step of steps.split(' ').filter(Boolean)) {
    if (step === 'snapshot') {
      const { at, data, release } = await machine.snapshot()
      await storage.snapshots
        .write({ index: at.index, term: at.term, membership: members }, data)
        .finally(release)
    } else if (step === 'purge') storage.log.purge(await machine.flush())
    else {
      const index = storage.log.lastIndex + 1
      const entries = [{ index, term: 1, kind: 'noop' }] as const
      await storage.save({ hardState: { currentTerm: 1, votedFor: 1, commit: index }, entries })
      if (step === 'change') members = Buffer.from(`${members}${index}`)
      const at = { index, term: 1, time: 0, revision: index }
      const command =
        step === 'change' && keepsMembers
          ? ({ kind: 'put', key, value: members } as const)
          : ({ kind: 'noop' } as const)
      await machine.applyBatch([{ ...at, command }], at)
    }
  }
  return String(members)
}

test.each([
  'change snapshot',
  'change apply snapshot purge',
  'change apply snapshot purge change apply',
  'change apply snapshot apply purge',
  'change apply snapshot change purge',
])('after "%s", recover() needs the members from the state machine', async (steps) => {
  const [keeping, forgetting] = [new SimulatedDisk(), new SimulatedDisk()]
  const members = await run(keeping, true, steps)
  expect(await run(keeping, true, '')).toBe(members)
  await run(forgetting, false, steps)
  await expect(run(forgetting, false, '')).rejects.toMatchObject(refusal)
  await expect(run(forgetting, true, '')).rejects.toMatchObject(refusal)
})

test('a node whose snapshots record no members needs none', async () => {
  const disk = new SimulatedDisk()
  await run(disk, false, 'apply snapshot purge')
  expect(await run(disk, false, '')).toBe('')
})

test('a state that is older than the snapshot may lack members only if it is empty, or could store them', async () => {
  const node = nodeWith([1, 1])
  await publish(node, { index: 2, term: 1, membership: key })
  const recover = (index: number, rest?: Pick<DurableState, 'membership'>) => {
    node.attachStateMachine({ durableApplied: () => ({ index, term: index }), ...rest })
    return node.recover()
  }
  await expect(recover(1)).rejects.toMatchObject(refusal)
  expect(node.hardState?.commit).toBeUndefined()
  expect(await recover(0)).toMatchObject({ membership: undefined })
  expect(await recover(1, { membership: () => undefined })).toMatchObject({ membership: undefined })
})
