/** `npm run example`. The slow tests run the examples themselves. */
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'

const run = (...args: string[]) =>
  spawnSync(process.execPath, ['scripts/example.ts', ...args], { encoding: 'utf8' })

test('lists every example if it is given no name', () => {
  const folders = ['examples', 'cluster/examples']
    .flatMap((parent) => readdirSync(parent, { withFileTypes: true }))
    // The deployment consists of configuration files, and has nothing to run.
    .filter((entry) => entry.isDirectory() && entry.name !== 'deployment')
  const { status, stdout } = run()
  expect(status).toBe(0)
  expect(stdout.match(/(?<=^ {2})\S+/gm)?.sort()).toEqual(folders.map(({ name }) => name).sort())
})

test('refuses an unknown name', () => {
  const { status, stdout, stderr } = run('aceptor')
  expect([status, stdout]).toEqual([2, ''])
  expect(stderr).toMatch(/^Unknown example "aceptor".*acceptor/s)
})
