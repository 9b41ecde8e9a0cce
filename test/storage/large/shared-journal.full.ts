import { test } from 'vitest'
import { runLarge } from './large-run.ts'
import { sharedJournalRun } from './large-runs.ts'

test('10,000 logs in one shared journal keep every acknowledged write', () => runLarge(sharedJournalRun))
