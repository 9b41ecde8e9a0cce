/** Checks the lines that a program of the line protocol may and may not write. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { commandUrl, maxLineBytes } from '../../src/adapters/command.ts'
import { crashTest } from '../support/command.ts'

const hello = '{"name":"mine","kind":"log"}'

/** Returns a command that runs the shell code in `reply` for each `$request`. */
function program(reply: string): string {
  const path = join(temporaryDirectory(), 'program.sh')
  writeFileSync(path, `while read -r request; do ${reply}; done`)
  return `sh '${path}'`
}

const paddedHello = (bytes: number): string =>
  program(`head -c ${bytes - hello.length} /dev/zero | tr '\\0' ' '; echo '${hello}'`)

test('a line may be as long as the limit, and no longer', async () => {
  await expect(commandUrl(paddedHello(maxLineBytes))).resolves.toContain('mine')
  await expect(commandUrl(paddedHello(maxLineBytes + 1))).rejects.toThrow('longer than 256 MiB')
})

test('a reply without an end is an error of the adapter, and not a finding', () => {
  const command = program(
    `case $request in *'"hello"'*) echo '${hello}';; *'"open"'*) echo {};; *) cat /dev/zero;; esac`,
  )
  const { status, output } = crashTest(['--command', command])
  expect(status, output).toBe(2)
  expect(output).toMatch(/Invalid reply to \w+: the line is longer than 256 MiB/)
})

test('a byte-order mark before the first reply changes nothing', async () => {
  const url = new URL(await commandUrl(program(`printf '\\357\\273\\277%s\\r\\n' '${hello}'`)))
  expect(url.searchParams.get('hello')).toBe(hello)
})
