// Measures what the return of a member that is far behind costs the healthy ones, under each protocol.
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { bytesCodec } from 'holdfast'
import { PaxosStorage } from 'holdfast/paxos'
import { RaftStorage } from 'holdfast/raft'
import type { Protocol } from 'holdfast-cluster'
import type { Print } from '../../../scripts/bench/publish.ts'
import type { Report, RequestKind } from './catch-up-member.ts'
import { forkMember, freePorts } from './cluster-processes.ts'

const laggedEntries = 2_000_000
const entriesPerWrite = 10_000

/** Members batch their proposals, so many entries are made by repeating the last one in a stopped store. */
const repeatLastEntry = {
  raft(directory: string) {
    const storage = RaftStorage.open(directory)
    const { log, hardState } = storage
    const [last] = log.entries(log.lastIndex, log.lastIndex + 1)
    assert(last && hardState)
    while (log.lastIndex < laggedEntries) {
      const from = log.lastIndex + 1
      const entries = Array.from({ length: entriesPerWrite }, (_, offset) => ({
        ...last,
        index: from + offset,
      }))
      storage.saveSync({ entries, hardState: { ...hardState, commit: from + entriesPerWrite - 1 } })
    }
    storage.close()
  },
  paxos(directory: string) {
    const storage = PaxosStorage.open(directory, { entryCodec: bytesCodec })
    const end = () => storage.getCompactedIdx() + storage.getLogLen()
    const [last] = storage.getSuffix(end() - 1)
    const entries = Array(entriesPerWrite).fill(last)
    while (end() < laggedEntries) storage.appendEntries(entries)
    storage.setDecidedIdx(end())
    storage.close()
  },
}

async function measure(root: string, protocol: Protocol, mebibytes: number) {
  const members = Object.fromEntries((await freePorts(3)).map((port, at) => [at + 1, `127.0.0.1:${port}`]))
  const directoryOf = (id: number) => join(root, `${id}`)
  const start = (id: number) =>
    forkMember({
      protocol,
      id,
      members,
      directory: directoryOf(id),
      create: 'if-cluster-is-new',
    })
  const ask = (all: readonly ReturnType<typeof start>[], kind: RequestKind) =>
    Promise.all(all.map((member) => member.request(kind)))
  const founders = [start(1), start(2), start(3)] as const
  await ask(founders, 'write')
  if (mebibytes > 0) {
    await founders[0].kill()
    await founders[1].request('fill', mebibytes)
  }
  await founders[1].request('write')
  await Promise.all(founders.map((member) => member.kill()))
  if (mebibytes === 0) for (const id of [2, 3]) repeatLastEntry[protocol](directoryOf(id))

  const healthy = [2, 3].map(start)
  await ask(healthy, 'write')
  await ask(healthy, 'watch')
  const startedAt = performance.now()
  const late = start(1)
  await late.request('ready')
  const seconds = ((performance.now() - startedAt) / 1000).toFixed(1)
  const reports = await ask(healthy, 'report')
  await Promise.all([late, ...healthy].map((member) => member.kill()))
  rmSync(root, { recursive: true })
  const worst = (name: keyof Report) => Math.max(...reports.map((report) => report[name]))
  return `${seconds} s | ${Math.round(worst('pauseMs'))} ms | ${Math.round(worst('addedBytes') / 2 ** 20)} MiB`
}

export async function benchCatchUp(root: string, print: Print, mebibytes: number) {
  const lags = { [`${laggedEntries.toLocaleString('en')} entries`]: 0, [`${mebibytes} MiB`]: mebibytes }
  print('| protocol | behind by | ready after | slowest write | memory added to a healthy member |')
  print('| --- | --- | --- | --- | --- |')
  for (const protocol of ['raft', 'paxos'] as const)
    for (const [name, lag] of Object.entries(lags))
      print(`| ${protocol} | ${name} | ${await measure(join(root, 'catch-up'), protocol, lag)} |`)
  print()
}
