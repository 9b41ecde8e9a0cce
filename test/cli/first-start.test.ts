/** The tools and the stores agree on what has not been created yet. */
import { expect, test } from 'vitest'
import { openLog, SharedJournal } from '../../src/api/holdfast.ts'
import { FileStateMachine, LmdbStateMachine } from '../../src/api/kv.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { run } from './command.ts'

test.each([
  ['log', openLog],
  ['shared journal', SharedJournal.open],
])('the command that the error for a missing %s advises creates it', async (_, open) => {
  const directory = temporaryDirectory()
  const message = await (async () => open(directory))().then(String, String)
  const [, command = ''] = /`holdfast (.*?)`/.exec(message) ?? []
  expect((await run([...command.split(' '), directory])).code).toBe(0)
  open(directory).close()
})

test.each([FileStateMachine, LmdbStateMachine])(
  'no command is advised for a missing $name',
  async (Store) => {
    const message = await new Store(temporaryDirectory()).open().then(String, String)
    expect(message).toContain('`create: true`')
    expect(message).not.toContain('holdfast init')
  },
)
