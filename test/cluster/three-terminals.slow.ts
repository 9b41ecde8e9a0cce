/** Runs the example from `docs/cluster.md` in three processes, following its instructions. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { expect, onTestFinished } from 'vitest'
import { freeAddress } from '../free-ports.ts'
import { temporaryDirectory } from '../temporary-directory.ts'
import { engineTest } from './engines/engine-test.ts'

engineTest('the example in docs/cluster.md runs in three processes', async () => {
  let [, code = ''] = /^```js member\.mjs\n(.*?)^```$/ms.exec(readFileSync('docs/cluster.md', 'utf8')) ?? []
  for (const port of [7001, 7002, 7003]) code = code.replace(`127.0.0.1:${port}`, await freeAddress())
  const cwd = temporaryDirectory()
  mkdirSync(join(cwd, 'node_modules'))
  symlinkSync(resolve('.'), join(cwd, 'node_modules/holdfast'))
  writeFileSync(join(cwd, 'member.mjs'), code)

  const printed = [1, 2, 3].map(async (id) => {
    execFileSync(process.execPath, [resolve('dist/src/cli/main.js'), 'init', `node-${id}`], { cwd })
    const member = spawn(process.execPath, ['member.mjs', `${id}`], {
      cwd,
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    onTestFinished(() => void member.kill('SIGKILL'))
    const [first] = await once(member.stdout, 'data')
    return String(first)
  })
  expect(await Promise.all(printed)).toEqual(['Lovelace\n', 'Lovelace\n', 'Lovelace\n'])
})
