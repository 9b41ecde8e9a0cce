/** Runs the SQLite example, which prints a transcript. */
import { expect } from 'vitest'
import { execute, installSqlite } from '../../../test/package/examples/install.ts'
import { freePorts } from '../../../test/support/free-ports.ts'
import { engineTest } from '../engines/engine-test.ts'

async function transcript(example: string, signal: AbortSignal): Promise<string[]> {
  const options = {
    cwd: `cluster/examples/${example}`,
    env: { ...process.env, PORT: `${await freePorts(4)}` },
    signal,
  }
  return (await execute(process.execPath, ['main.ts'], options)).stdout.trimEnd().split('\n')
}

engineTest(
  'the SQLite example applies a retry once, resumes, and restores a lost database',
  async ({ signal }) => {
    await installSqlite()
    expect(await transcript('sqlite', signal)).toEqual([
      'Paid invoice 1 with transfer 3',
      'A retry on member 2 returns transfer 3',
      'An overdraft is rolled back: CHECK constraint failed: balance >= 0',
      expect.stringMatching(/^So is a malformed amount: SQLite3 can only bind/),
      'Member 3: ada 70, grace 130. Commands applied since its start: 5',
      'Member 3 after a restart: ada 65, grace 135. Commands applied since its start: 1',
      'Member 3 after losing its database: ada 65, grace 135. Commands applied since its start: 0',
    ])
  },
)
