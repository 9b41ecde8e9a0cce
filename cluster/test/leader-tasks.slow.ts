/** Tasks of `whileLeading` that throw, or are in the middle of a step when the leader changes. */
import { once } from 'node:events'
import type { Protocol } from 'holdfast/internal'
import { expect } from 'vitest'
import { forEachProtocol } from './engines/engine-test.ts'
import { caught, TestCluster } from './test-cluster.ts'
import type { TestNode } from './test-node.ts'

/** Starts a cluster whose task waits in its first step until `finishStep`, and then records the result. */
async function withBusyTask(protocol: Protocol) {
  const cluster = await TestCluster.start(protocol, 1, 2, 3)
  const [leader, next] = await cluster.ready()
  const trace: string[] = []
  let finishStep!: () => void
  const step = new Promise<void>((resolve) => {
    finishStep = resolve
  })
  for (const node of cluster.nodes.values())
    node.supervisor.whileLeading(async () => {
      trace.push(node === leader ? 'leader starts' : 'successor starts')
      if (node !== leader) return
      await step
      await node.member.propose({ key: 'step', value: 'done' })
      trace.push('leader ends')
    })
  await cluster.while(() => trace.length === 0)
  return { cluster, leader, next, trace, finishStep }
}

const plannedChanges: Record<string, (leader: TestNode, next: TestNode) => Promise<void>> = {
  'close()': (leader) => leader.supervisor.close(),
  'a transfer': (leader) => leader.member.transferLeadership(),
  "a follower's request for a transfer": (_, next) => next.member.transferLeadership(next.id),
  'the removal of the leader': (leader, next) => next.member.change({ kind: 'remove', id: leader.id }),
}

forEachProtocol((protocol, test) => {
  for (const [name, change] of Object.entries(plannedChanges)) {
    test(`${name} waits for the running task, which can still propose`, async () => {
      const { cluster, leader, next, trace, finishStep } = await withBusyTask(protocol)
      const changed = change(leader, next)
      await cluster.ticks(30)
      finishStep()
      await cluster.until(changed)
      await cluster.while(() => trace.length < 3)
      expect(trace).toEqual(['leader starts', 'leader ends', 'successor starts'])
    })

    test(`${name} stops waiting for a task that ignores its signal`, async () => {
      const { cluster, leader, next, trace } = await withBusyTask(protocol)
      await cluster.until(change(leader, next))
      await cluster.while(() => trace.length < 2)
      expect(trace).toEqual(['leader starts', 'successor starts'])
    })
  }

  test('the task resumes after an abandoned transfer, once its previous call has returned', async () => {
    const { cluster, leader, trace, finishStep } = await withBusyTask(protocol)
    const transfer = leader.member.transferLeadership(undefined, { timeoutMs: 500 })
    await expect(cluster.until(transfer)).rejects.toMatchObject({ code: 'HOLDFAST_MEMBER_TIMEOUT' })
    await cluster.ticks(25)
    finishStep()
    await cluster.while(() => trace.length < 4)
    expect(trace).toEqual(['leader starts', 'leader ends', 'leader starts', 'leader ends'])
  })

  test('a task that throws is restarted with backoff and a new signal, until it returns', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const [node] = await cluster.ready()
    const signals: AbortSignal[] = []
    node.supervisor.whileLeading(({ signal }) => {
      if (signals.push(signal) <= 3) throw new Error('ECONNRESET')
    })
    await cluster.ticks(5)
    expect(signals).toHaveLength(2)
    await cluster.ticks(200)
    expect(signals.map(({ aborted }) => aborted)).toEqual([true, true, true, false])
    const delays = node.events.flatMap((event) => (event.kind === 'task-failed' ? [event.retryMs] : []))
    expect(delays).toEqual([250, 500, 1000])
  })

  test('after an abort, only an error other than the abort itself is reported', async () => {
    const cluster = await TestCluster.start(protocol, 1)
    const [node] = await cluster.ready()
    const error = new Error('cannot record the last step')
    const stops = [error, undefined].map((thrown) =>
      node.supervisor.whileLeading(async ({ signal }) => {
        await once(signal, 'abort')
        throw thrown ?? signal.reason
      }),
    )
    await cluster.ticks(2)
    for (const stop of stops) stop()
    await cluster.ticks(10)
    const failures = node.events.filter(({ kind }) => kind === 'task-failed')
    expect(failures).toEqual([{ kind: 'task-failed', error, retryMs: undefined }])
  })

  test('a task that has returned is not called again after an abandoned transfer', async () => {
    const { cluster, leader } = await withBusyTask(protocol)
    let calls = 0
    leader.supervisor.whileLeading(() => calls++)
    await cluster.ticks(1)
    await caught(cluster.until(leader.member.transferLeadership(undefined, { timeoutMs: 500 })))
    await cluster.ticks(25)
    expect([leader.member.status.role, calls]).toEqual(['leader', 1])
  })
})
