/** Fills the disk of a process that uses only a store, and checks what an operator sees in a real Prometheus. */
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { newProject } from '../support/document-examples.ts'
import { freeAddress } from '../support/free-ports.ts'
import { canMount, fillUp, mountTmpfs } from '../support/tmpfs.ts'
import { queriesOf, queryOf, storagePanels } from './dashboard.ts'
import { startNode } from './embedder.ts'
import { limitFileSize, type Query, soon, startPrometheus } from './prometheus.ts'

/** Appends until a write fails. Each save holds two operations, which fail together. */
const engine = `import { setTimeout } from 'node:timers/promises'
export async function runEngine(storage) {
  const { lastLogId } = await storage.recover()
  for (let index = lastLogId.index + 1; ; index++) {
    const entries = [{ index, term: index, kind: 'command', data: Buffer.alloc(30_000, 'a') }]
    await storage.save({ hardState: { currentTerm: index, votedFor: 1 }, entries })
    await setTimeout(100)
  }
}`

const freeSpace = 'holdfast_filesystem_avail_bytes'

async function shown(query: Query, title: string): Promise<number | undefined> {
  return (await query(queryOf(title)))[0]?.value
}

async function startHealthyNode(project: string) {
  RaftStorage.open(join(project, 'node-1'), { create: true, segmentBytes: 1 << 20 }).close()
  const { pid, target } = await startNode(project, {}, engine)
  const query = await startPrometheus([target])
  await soon(async () => {
    for (const expression of storagePanels.flatMap(queriesOf))
      expect((await query(expression))[0]?.value, expression).toBeGreaterThanOrEqual(0)
  })
  expect(await shown(query, 'Failing stores')).toBe(0)
  expect(await query('ALERTS{severity="critical"}')).toEqual([])
  return { pid, query }
}

async function expectVisibleFailure(query: Query): Promise<void> {
  // By the sixth failure, the store has been closed during several scrapes. Allocations in the background
  // fail much earlier, so they do not count.
  await soon(async () =>
    expect(await query('holdfast_log_failures_total{reason="no_space", op!="allocate"} >= 6')).not.toEqual(
      [],
    ),
  )
  for (const { title } of storagePanels) expect(await shown(query, title), title).toBeDefined()
  expect(await shown(query, 'Failing stores')).toBe(1)
  const reasons = (await query(queryOf('Failing operations'))).map(({ labels }) => labels['reason'])
  expect(new Set(reasons)).toEqual(new Set(['no_space']))
  const scrapesWithoutFreeSpace = `sum(sum_over_time(up[1h])) - sum(count_over_time(${freeSpace}[1h]))`
  expect(await query(scrapesWithoutFreeSpace)).toMatchObject([{ value: 0 }])
  expect(await query('last_over_time(ALERTS{severity="critical"}[1h])')).toMatchObject([
    { labels: { alertname: 'HoldfastStoreFailing', alertstate: 'firing' } },
  ])
}

test('an embedder that can neither write nor reopen shows why, and raises one critical alert', async () => {
  const { pid, query } = await startHealthyNode(newProject())
  limitFileSize(pid)
  await expectVisibleFailure(query)
})

test('a store that another process has locked raises a critical alert until it is released', async () => {
  const project = newProject()
  const owner = RaftStorage.open(join(project, 'node-1'), { create: true })
  const query = await startPrometheus([(await startNode(project)).target])
  await soon(async () =>
    expect(await query('ALERTS{alertstate="firing"}')).toMatchObject([
      { labels: { alertname: 'HoldfastStoreFailing' } },
    ]),
  )
  expect(await shown(query, 'Failing stores')).toBe(1)
  owner.close()
  await soon(async () => expect(await shown(query, 'Failing stores')).toBe(0))
})

test('a target that never came up raises a critical alert', async () => {
  const query = await startPrometheus([await freeAddress()])
  await soon(async () =>
    expect(await query('ALERTS{alertstate="firing"}')).toMatchObject([
      { labels: { alertname: 'HoldfastUnreachable' } },
    ]),
  )
})

test.skipIf(!canMount())(
  'an embedder on a full tmpfs raises one critical alert until space is freed (needs permission to mount)',
  async () => {
    const project = newProject()
    const directory = join(project, 'node-1')
    mkdirSync(directory)
    mountTmpfs(directory, 128)
    const { query } = await startHealthyNode(project)
    const filler = fillUp(directory)
    await expectVisibleFailure(query)
    expect(await shown(query, 'Free space')).toBeLessThan(4 << 20)

    rmSync(filler)
    await soon(async () => expect(await query('ALERTS{severity="critical"}')).toEqual([]))
    expect(await shown(query, 'Failing stores')).toBe(0)
    expect(await shown(query, 'Free space')).toBeGreaterThan(4 << 20)
  },
)
