/** Checks that a signal ends a run, and leaves neither processes nor files. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, onTestFinished, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { isRunning, projectPath } from '../support/command.ts'

const main = projectPath('conformance/dist/run/main.js')
const library = pathToFileURL(projectPath('conformance/dist/index.js'))
const patience = { timeout: 60_000 }

/**
 * Starts Node, and sends it a signal once the store has written a process ID and a directory to `note`.
 * Returns the exit code and signal.
 */
async function interrupt(args: readonly string[], note: string, signal: NodeJS.Signals) {
  const child = spawn(process.execPath, args, { stdio: 'ignore' })
  onTestFinished(() => void child.kill('SIGKILL'))
  await expect.poll(() => existsSync(note) && readFileSync(note, 'utf8').endsWith('\n'), patience).toBe(true)
  const [pid = '', directory = ''] = readFileSync(note, 'utf8').trim().split(' ')
  const findRemains = () => [isRunning(Number(pid)), existsSync(directory)]
  expect(findRemains()).toEqual([true, true])
  child.kill(signal)
  const exit = await once(child, 'exit')
  await expect.poll(findRemains, patience).toEqual([false, false])
  return exit
}

/** Writes an adapter whose store blocks its process for ever when it is opened. */
function writeBlockingAdapter(directory: string, note: string): string {
  const path = join(directory, 'adapter.mjs')
  const code = `import { writeFileSync } from 'node:fs'
    import { dirname } from 'node:path'
    import { defineAdapter } from '${library}'
    function open(directory) {
      writeFileSync('${note}', process.pid % 2 ** 22 + ' ' + dirname(directory) + '\\n')
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)
    }
    export default defineAdapter({ name: 'blocks', kind: 'key-value', open, set() {}, read() {} })`
  writeFileSync(path, code)
  return path
}

test.each(['SIGINT', 'SIGTERM', 'SIGHUP', 'SIGKILL'] as const)('%s stops a workload', async (signal) => {
  const [note, data] = [join(temporaryDirectory(), 'note'), temporaryDirectory()]
  const daemon = `env -i setsid sh -c 'trap "" TERM; echo $$ $(pwd) > ${note}; exec sleep 600'`
  const args = [main, '--data', data, '--workload', `: > ${data}/file; (${daemon} &); sleep 600`]
  expect(await interrupt([...args, '--check', 'true'], note, signal)).toEqual([null, signal])
  expect(readdirSync(data)).toEqual([])
})

test('a signal stops a daemon that the checker starts only in recovery', async () => {
  const note = join(temporaryDirectory(), 'note')
  const daemon = `env -i setsid sh -c 'echo $$ $(pwd) > ${note}; exec sleep 600'`
  const check = `[ -e log ] || { (${daemon} &); sleep 600; }`
  await interrupt([main, '--workload', 'echo 1 > log; echo 1', '--check', check], note, 'SIGINT')
})

test('a signal stops a store that has an adapter', async () => {
  const directory = temporaryDirectory()
  const note = join(directory, 'note')
  expect(await interrupt([main, writeBlockingAdapter(directory, note)], note, 'SIGINT')).toEqual([
    null,
    'SIGINT',
  ])
})

test('a signal stops the children of a line protocol program', async () => {
  const directory = temporaryDirectory()
  const [note, script] = [join(directory, 'note'), join(directory, 'store.sh')]
  const code = `read request; case $request in *hello*) echo '{"name":"hangs","kind":"key-value"}'; read request; esac
    [ -n "$request" ] || exit
    sleep 600 & echo $! $(dirname $(echo "$request" | grep -o '/[^"]*')) > ${note}; wait`
  writeFileSync(script, code)
  await interrupt([main, '--command', `sh ${script}`], note, 'SIGTERM')
})

test('listCrashTests leaves signals to the test runner', async () => {
  const directory = temporaryDirectory()
  const note = join(directory, 'note')
  const runner = `import { listCrashTests } from '${library}'
    process.on('SIGINT', () => process.exit(40 + process.listenerCount('SIGINT')))
    await listCrashTests('${pathToFileURL(writeBlockingAdapter(directory, note))}')`
  writeFileSync(join(directory, 'runner.mjs'), runner)
  expect(await interrupt([join(directory, 'runner.mjs')], note, 'SIGINT')).toEqual([41, null])
})

test('prints a finding at once, and writes it to the report when interrupted', async () => {
  const report = join(temporaryDirectory(), 'report.json')
  const adapter = new URL('../stores/planted-journal.mjs?bug=lazy-set', import.meta.url).href
  // Both tests find this bug, so the second must not start.
  const args = [main, adapter, '--effort=1000', '--seed=1', '--jobs=1', '--json', report]
  const child = spawn(process.execPath, args)
  onTestFinished(() => void child.kill('SIGKILL'))
  let progress = ''
  child.stdout.resume()
  child.stderr.on('data', (data) => {
    progress += data
  })
  const cause = 'set leaves its write to store/journal unsynced'
  await expect.poll(() => progress, patience).toContain(cause)
  child.kill('SIGTERM')
  expect(await once(child, 'exit')).toEqual([null, 'SIGTERM'])
  expect(JSON.parse(readFileSync(report, 'utf8')).results).toMatchObject([
    { outcome: 'failed', findings: [{ cause }] },
    { outcome: 'cancelled', reason: 'SIGTERM interrupted the run' },
  ])
})
