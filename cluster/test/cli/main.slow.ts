/** Tests the command line of `holdfast-cluster`. */
import { readdirSync } from 'node:fs'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { run } from './command.ts'

test.each('status members backup restore reinstate inspect verify dump'.split(' '))(
  '"holdfast-cluster %s --help" prints to standard output and exits with 0',
  async (name) => {
    const stdout = expect.stringMatching(`^Usage: holdfast-cluster ${name} `)
    expect(await run([name, '--help'])).toEqual({ code: 0, stdout, stderr: '' })
  },
)

test.each([
  ['members a add 1 host:1 b', 'add ID HOST:PORT'],
  ['members a remove 1 2', 'remove ID'],
])('"holdfast-cluster %s" exits with 2 and changes nothing', async (line, problem) => {
  const cwd = temporaryDirectory()
  const result = await run(line.split(' '), { cwd })
  expect(result).toEqual({
    code: 2,
    stdout: '',
    stderr: expect.stringMatching(`^holdfast-cluster: .*${problem}`),
  })
  expect(readdirSync(cwd)).toEqual([])
})
