/** Tests the program of docs/metrics.md that keeps a failure visible. */
import { readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'vitest'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { userProject } from '../support/document-examples.ts'
import { startNode } from './embedder.ts'

test.each([
  ['EIO', /^holdfast_log_failures_total\{.*reason="io".*\} 2$/m],
  ['ENOSPC', /^holdfast_log_failures_total\{.*reason="no_space".*\} 2$/m],
])(
  'reopens after each %s, resumes after the last acknowledgment and keeps the count',
  async (code, count) => {
    const node = await startNode(userProject(), { FAILPOINTS: `log.commit.before=1*off->2*return(${code})` })
    await node.prints('recovered 0\nack 1\nrecovered 1\nrecovered 1\nack 2\nack 3\nack 4\n')
    await node.exports(count)
    await node.exports(/^holdfast_failed\{.*\} 0$/m)
  },
)

/** A write that hangs keeps the lock after `close()`. This engine takes the lock instead, until a reopen has failed. */
const lockingEngine = `import { RaftStorage } from 'holdfast/raft'
let runs = 0
export async function runEngine(storage) {
  console.log('run', ++runs)
  if (runs > 1) await new Promise(() => {})
  setImmediate(() => {
    const holder = RaftStorage.open('node-1')
    console.error = (message) => message.includes('has it open') && holder.close()
  })
  await storage.save({ hardState: { currentTerm: 1, votedFor: 1 } })
}`

test('stays up if the store is still locked after a failure', async () => {
  const node = await startNode(
    userProject(),
    { FAILPOINTS: 'log.commit.before=1*return(EIO)' },
    lockingEngine,
  )
  await node.prints('run 1\nrun 2\n')
  await node.exports(/^holdfast_log_failures_total\{.*reason="io".*\} 1$/m)
})

test('reports a missing store until its volume is mounted', async () => {
  const project = userProject()
  renameSync(join(project, 'node-1'), join(project, 'unmounted'))
  const node = await startNode(project)
  await node.exports(/^holdfast_failed\{.*\} 1$/m)
  renameSync(join(project, 'unmounted'), join(project, 'node-1'))
  await node.prints('recovered 0\nack 1\nack 2\nack 3\n')
  await node.exports(/^holdfast_failed\{.*\} 0$/m)
})

test('keeps serving metrics if the store is corrupt', async () => {
  const project = userProject()
  for (const entry of readdirSync(join(project, 'node-1'), { withFileTypes: true }))
    if (entry.isFile()) writeFileSync(join(project, 'node-1', entry.name), Buffer.alloc(8192, 'x'))
  const node = await startNode(project)
  await node.exports(/^holdfast_log_failures_total\{.*reason="corrupt".*\} 1$/m)
  await node.exports(/^holdfast_failed\{.*\} 1$/m)
})

test('keeps serving metrics if the snapshot that covers the purged entries is lost', async () => {
  const project = userProject()
  const storage = RaftStorage.open(join(project, 'node-1'))
  const entries = [{ index: 1, term: 1, kind: 'command', data: Buffer.from('a') }] as const
  await storage.save({ hardState: { currentTerm: 1, votedFor: undefined, commit: 1 }, entries })
  await storage.snapshots.write({ index: 1, term: 1 }, new Uint8Array())
  storage.log.purge({ index: 1, term: 1 })
  storage.close()
  for (const id of readdirSync(join(project, 'node-1/snapshots'), { withFileTypes: true }))
    if (id.isDirectory()) rmSync(join(project, 'node-1/snapshots', id.name), { recursive: true })
  const node = await startNode(project)
  await node.exports(/^holdfast_log_failures_total\{.*op="open".*\} 1$/m)
  await node.exports(/^holdfast_failed\{.*\} 1$/m)
})
