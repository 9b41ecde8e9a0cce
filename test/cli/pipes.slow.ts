/** Checks how the commands write to standard output. */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { setTimeout } from 'node:timers/promises'
import { expect, test } from 'vitest'
import { openLog } from '../../src/api/holdfast.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { main, start } from './command.ts'

const total = 20_000

/** Starts a dump that prints, when it exits, how many entries it has decoded and how often it has written. */
function startDump() {
  const [directory, decoder] = [join(temporaryDirectory(), 'log'), join(temporaryDirectory(), 'count.mjs')]
  const log = openLog(directory, { create: true })
  log.writeSync([{ kind: 'append', entries: Array(total).fill(Buffer.alloc(200, 'x')) }])
  log.close()
  const source = `const counts = { entries: 0, writes: 0 }
    const { write } = process.stdout
    process.stdout.write = (...args) => (counts.writes++, write.apply(process.stdout, args))
    process.on('exit', () => console.error(JSON.stringify(counts)))
    export default (data) => (counts.entries++, new TextDecoder().decode(data))`
  writeFileSync(decoder, source)
  const child = start(['dump', directory, '--json', '--decode', decoder])
  // A warning on standard error would make this invalid.
  return { stdout: child.stdout, counts: text(child.stderr).then(JSON.parse), exit: once(child, 'exit') }
}

test('dump ends soon after its reader', async () => {
  const { stdout, counts, exit } = startDump()
  stdout.once('data', () => stdout.destroy())
  expect((await counts).entries).toBeLessThan(total / 2)
  expect(await exit).toEqual([0, null])
})

test('dump gives a slow reader every line in a few writes, without a warning', async () => {
  const { stdout, counts } = startDump()
  let lines = 0
  for await (const chunk of stdout) {
    lines += `${chunk}`.split('\n').length - 1
    await setTimeout(1)
  }
  expect([lines, (await counts).entries]).toEqual([total, total])
  expect((await counts).writes).toBeLessThan(total / 100)
})

test.each(['inspect', '--help'])(
  'a full disk under the output of %s is reported, and not as corruption',
  (name) => {
    const directory = join(temporaryDirectory(), 'log')
    openLog(directory, { create: true }).close()
    const command = ['-c', '"$@" >/dev/full', 'sh', process.execPath, main, name, directory]
    const { status, stderr } = spawnSync('sh', command, { encoding: 'utf8' })
    expect([status, stderr]).toEqual([3, expect.stringMatching(/^holdfast: ENOSPC.*\n$/)])
  },
)
