/**
 * Bugs that the generated tests must find unaided. Plant one with `HOLDFAST_BUG='name' npx vitest run
 * test/storage/model/NAME.model`. CONTRIBUTING.md says how to repair or retire one.
 */
import assert from 'node:assert/strict'
import type { ModelBugs } from '../../support/model-bugs.ts'
import { baseBugs } from './planted-bugs/base.ts'
import { journalBugs } from './planted-bugs/journal.ts'
import { lmdbBugs } from './planted-bugs/lmdb.ts'
import { logBugs } from './planted-bugs/log.ts'
import { paxosBugs } from './planted-bugs/paxos.ts'
import { raftBugs } from './planted-bugs/raft.ts'
import { sharedJournalBugs } from './planted-bugs/shared-journal.ts'
import { snapshotsBugs } from './planted-bugs/snapshots.ts'
import { stateBugs } from './planted-bugs/state.ts'

const entries = [
  baseBugs,
  journalBugs,
  lmdbBugs,
  logBugs,
  paxosBugs,
  raftBugs,
  sharedJournalBugs,
  snapshotsBugs,
  stateBugs,
].flatMap((bugs) => Object.entries(bugs))

export const plantedBugs: ModelBugs = Object.fromEntries(entries)
assert.equal(Object.keys(plantedBugs).length, entries.length, 'Two planted bugs have the same name')
