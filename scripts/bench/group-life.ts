// Measures what it costs to create, reopen and remove many groups that have snapshots, in one shared journal.
import assert from 'node:assert/strict'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { removeSharedLog, SharedJournal } from 'holdfast'
import { RaftStorage } from 'holdfast/raft'
import type { Print } from './publish.ts'
import { formatFigure } from './statistics.ts'

const names = Array.from({ length: 1000 }, (_, at) => `group-${at}`)

async function compact(storage: RaftStorage, index: number) {
  await storage.save({
    hardState: { currentTerm: 1, votedFor: 1, commit: index },
    entries: [{ index, term: 1, kind: 'command', data: Buffer.alloc(256) }],
  })
  await storage.compact({ index, term: 1 }, Buffer.alloc(4096), { keepPrevious: false })
}

export async function benchGroupLife(root: string, print: Print) {
  async function measure<T>(label: string, work: () => T | Promise<T>): Promise<T> {
    const startedAt = performance.now()
    const result = await work()
    print(`| ${label} | ${formatFigure(performance.now() - startedAt)} |`)
    return result
  }
  const directory = join(root, 'group-life')
  function open(create: boolean) {
    const journal = SharedJournal.open(directory, { create })
    return { journal, groups: names.map((name) => RaftStorage.openShared(journal, name, { create })) }
  }

  print(`\n| ${formatFigure(names.length)} groups in one shared journal | ms for all |\n| --- | --- |`)
  const created = await measure('Create', () => open(true))
  for (const index of [1, 2])
    await measure(`Take snapshot ${index}`, () =>
      Promise.all(created.groups.map((group) => compact(group, index))),
    )
  created.journal.close()
  const { journal, groups } = await measure('Reopen', () => open(false))
  const recoveries = await measure('Recover from the newest snapshot', () =>
    Promise.all(groups.map((group) => group.recover())),
  )
  assert(recoveries.every(({ snapshot }) => snapshot?.index === 2))
  for (const group of groups) group.close()
  await measure('Remove', () => {
    for (const name of names) removeSharedLog(journal, name)
  })
  journal.close()
  rmSync(directory, { recursive: true })
  print('\nEach snapshot has 4 KiB. The groups take their snapshots and recover concurrently.')
}
