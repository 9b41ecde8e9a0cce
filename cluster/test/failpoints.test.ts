import { spawnSync } from 'node:child_process'
import { SimulatedDisk } from 'holdfast/disk'
import { expect, test } from 'vitest'
import { testSiteEffects } from '../../test/failpoints/site-effects.ts'
import { scenariosOf } from '../../test/failpoints/site-scenarios.ts'
import { controlRecordKey, replicaSites } from '../src/replica/index.ts'
import { forEachProtocol } from './engines/engine-test.ts'
import { ListMachine, openLeader, openTestReplica, type TestReplica } from './replica/test-replica.ts'
import { TestCluster } from './test-cluster.ts'

type Node = TestReplica & { readonly errors: unknown[] }
const run = (node: Node) => node.run('a')
const takeSnapshot = (node: Node) => node.replica.takeSnapshot()
const replicas = scenariosOf<Node>(
  'replica',
  (failpoints) => {
    const [logDisk, stateDisk] = [new SimulatedDisk(), new SimulatedDisk()]
    // Closing a replica writes a control record, which would hide the loss of an earlier one.
    const stop = ({ replica, storage }: Node) => {
      replica.abort()
      storage.close()
    }
    return {
      async open() {
        const errors: unknown[] = []
        const observer = { onFailure: ({ error }: { error: unknown }) => errors.push(error) }
        const node = await openTestReplica({
          logDisk,
          machine: new ListMachine(stateDisk),
          failpoints,
          observer,
        })
        return { ...node, errors }
      },
      probe: ({ replica }) => replica.purge(0),
      close: stop,
      crash: stop,
    }
  },
  {
    'replica.open.checked': {},
    'replica.apply.before replica.apply.after': {
      prepare: (node) => node.lead(),
      async act(node) {
        const proposal = node.replica.propose('a').catch(() => undefined)
        await node.commit()
        node.advance(1000)
        await proposal
        if (node.errors.length > 0) throw node.errors[0]
      },
      hasChange: ({ machine }) => machine.commands.length === 1,
    },
    'replica.control_record.captured replica.control_record.synced replica.control_record.written': {
      prepare: (node) => Promise.resolve(node.lead()).then(() => run(node)),
      act: takeSnapshot,
      hasChange: ({ storage }) => storage.logStore.getMeta(controlRecordKey) !== undefined,
    },
    'replica.snapshot.before replica.snapshot.after': {
      prepare: (node) => Promise.resolve(node.lead()).then(() => run(node)),
      act: takeSnapshot,
      hasChange: ({ storage }) => storage.snapshots.list().length === 1,
    },
    'replica.purge.before replica.purge.after': {
      async prepare(node) {
        node.lead()
        await run(node)
        await takeSnapshot(node)
      },
      act: ({ replica }) => replica.purge(1),
      hasChange: ({ storage }) => storage.log.purgeBoundary.index === 1,
    },
    'replica.install.before replica.install.committed replica.install.after': {
      async act(node) {
        const leader = await openLeader()
        await leader.run('a')
        await node.replica.install(await node.receive(leader)).catch((error) => {
          throw node.failures[0] ?? error
        })
      },
      hasChange: ({ machine }) => machine.commands.length === 1,
    },
  },
)

testSiteEffects(replicaSites, replicas)

test.each(['holdfast-cluster', 'holdfast-cluster/replica'])(
  'importing %s declares the sites before a replica opens',
  (entry) => {
    const program = `import '${entry}'; import { failpoints } from 'holdfast/failpoints'; failpoints.sites()`
    const stderrWith = (FAILPOINTS: string) =>
      spawnSync(process.execPath, ['--input-type=module', '-e', program], {
        // From here, both imports reach the toolkit by one path, even where links are not resolved, as in Wine.
        cwd: 'cluster',
        env: { ...process.env, FAILPOINTS },
        encoding: 'utf8',
      }).stderr
    expect(stderrWith('replica.apply.before=throw')).toBe('failpoints: armed replica.apply.before=throw\n')
    expect(stderrWith('replica.apply.befor=throw')).toContain('did you mean "replica.apply.before"')
  },
)

forEachProtocol((protocol, test) => {
  test('a member on a fast disk acknowledges nothing while its write is held', async () => {
    const cluster = await TestCluster.start(protocol, 1, 2, 3)
    const [leader, ...followers] = await cluster.ready()
    for (const { failpoints } of followers) failpoints.arm('log.journal.flush', 'pause')
    let isCommitted = false
    const proposal = leader.member.propose({ key: 'a', value: 'a' }).then(() => {
      isCommitted = true
    })
    await cluster.until(
      Promise.all(followers.map(({ failpoints }) => failpoints.whenHeld('log.journal.flush'))),
    )
    await cluster.ticks(3)
    expect(isCommitted).toBe(false)
    for (const { failpoints } of followers) failpoints.disarmAll()
    await cluster.until(proposal)
  })
})

test('the documentation has the current table', () => {
  const args = ['cluster/scripts/failpoint-table.ts', '--check']
  const { status, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
})
