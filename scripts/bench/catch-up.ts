// Measures what the return of a member that is far behind costs the healthy ones, under each protocol.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { bytesCodec } from '../../dist/src/api/holdfast.js'
import { PaxosStorage } from '../../dist/src/api/paxos.js'
import { RaftStorage } from '../../dist/src/api/raft.js'
import { forkMember, freePorts } from './cluster-processes.ts'

const laggedEntries = 2_000_000
const entriesPerWrite = 10_000

/** Members batch their proposals, so many entries are made by repeating the last one in a stopped store. */
const repeatLastEntry = {
  raft(directory) {
    const storage = RaftStorage.open(directory)
    const { log } = storage
    const [last] = log.entries(log.lastIndex, log.lastIndex + 1)
    while (log.lastIndex < laggedEntries) {
      const from = log.lastIndex + 1
      const entries = Array.from({ length: entriesPerWrite }, (_, offset) => ({
        ...last,
        index: from + offset,
      }))
      storage.saveSync({ entries, hardState: { ...storage.hardState, commit: entries.at(-1).index } })
    }
    storage.close()
  },
  paxos(directory) {
    const storage = PaxosStorage.open(directory, { entryCodec: bytesCodec })
    const end = () => storage.getCompactedIdx() + storage.getLogLen()
    const [last] = storage.getSuffix(end() - 1)
    const entries = Array(entriesPerWrite).fill(last)
    while (end() < laggedEntries) storage.appendEntries(entries)
    storage.setDecidedIdx(end())
    storage.close()
  },
}

async function measure(root, protocol, mebibytes) {
  const members = Object.fromEntries((await freePorts(3)).map((port, at) => [at + 1, `127.0.0.1:${port}`]))
  const directoryOf = (id) => join(root, `${id}`)
  const start = (id) =>
    forkMember('catch-up-member.ts', {
      protocol,
      id,
      members,
      directory: directoryOf(id),
      create: 'if-cluster-is-new',
    })
  const ask = (all, kind) => Promise.all(all.map((member) => member.request(kind)))
  const founders = [1, 2, 3].map(start)
  await ask(founders, 'write')
  if (mebibytes > 0) {
    await founders[0].kill()
    await founders[1].request('fill', { mebibytes })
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
  const worst = (name) => Math.max(...reports.map((report) => report[name]))
  return `${seconds} s | ${Math.round(worst('pauseMs'))} ms | ${Math.round(worst('addedBytes') / 2 ** 20)} MiB`
}

export async function benchCatchUp(root, { mebibytes, print }) {
  const lags = { [`${laggedEntries.toLocaleString('en')} entries`]: 0, [`${mebibytes} MiB`]: mebibytes }
  print('| protocol | behind by | ready after | slowest write | memory added to a healthy member |')
  print('| --- | --- | --- | --- | --- |')
  for (const protocol of ['raft', 'paxos'])
    for (const [name, lag] of Object.entries(lags))
      print(`| ${protocol} | ${name} | ${await measure(join(root, 'catch-up'), protocol, lag)} |`)
  print()
}
