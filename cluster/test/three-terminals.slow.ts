/** Runs the example from `cluster/docs/guide.md` in three processes, following its instructions. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { namedSnippet, newProject } from '../../test/support/document-examples.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { engineTest } from './engines/engine-test.ts'

engineTest('the example in cluster/docs/guide.md runs in three processes', async () => {
  let code = namedSnippet('cluster/docs/guide.md', 'member.ts')
  for (const port of [7001, 7002, 7003]) code = code.replace(`127.0.0.1:${port}`, await freeAddress())
  const cwd = newProject()
  writeFileSync(join(cwd, 'member.ts'), code)

  const printed = [1, 2, 3].map(async (id) => {
    const member = spawn(process.execPath, ['member.ts', `${id}`], {
      cwd,
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    onTestFinished(() => void member.kill('SIGKILL'))
    const [first] = await once(member.stdout, 'data')
    return String(first)
  })
  expect(await Promise.all(printed)).toEqual(['Lovelace\n', 'Lovelace\n', 'Lovelace\n'])
})
