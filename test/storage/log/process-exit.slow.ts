import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, chownSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { LogLockedError, type LogStore } from '../../../src/api/holdfast.ts'
import { openLmdbLog } from '../../../src/storage/log/lmdb/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { testAsNobody } from '../../support/test-as-nobody.ts'
import { errorOf } from '../../support/thrown-by.ts'
import { runChild } from './run-child.ts'

const text = (bytes: Uint8Array | undefined): string | undefined => bytes && new TextDecoder().decode(bytes)

function expectCommitted(log: LogStore): void {
  expect(log.read(0, 2).map(text)).toEqual(['one', 'two'])
  expect(text(log.getMeta('promise'))).toBe('7')
  expect(text(log.getMeta('decided'))).toBe('1')
  expect(log.audit()).toEqual([])
}

test.each(['exit', 'throw'])('keeps committed data when the process ends without close (%s)', (mode) => {
  const directory = join(temporaryDirectory(), 'log')
  expect(runChild('leave-open', [directory, mode]).status).toBe(mode === 'exit' ? 0 : 1)
  using log = openLmdbLog(directory)
  expectCommitted(log)
})

test('keeps committed data when an open log is garbage collected', () => {
  const directory = join(temporaryDirectory(), 'log')
  const run = runChild('leave-open', [directory, 'collect'], ['env', 'NODE_OPTIONS=--expose-gc'])
  expect(run.messages).toEqual([{ collected: true }])
  using log = openLmdbLog(directory)
  expectCommitted(log)
})

test.each(['here', 'below'])('reports an unwritable directory (%s) with reason read_only', (where) => {
  const directory = temporaryDirectory()
  const rejected = runChild('open-unwritable', [directory, where]).messages
  expect(rejected).toEqual([{ name: 'WriteFailedError', reason: 'read_only', inDoubt: false }])
  expect(readdirSync(directory)).toEqual([])
})

testAsNobody('replaces a reader table owned by another user (needs a world-readable checkout)', () => {
  const directory = temporaryDirectory()
  openLmdbLog(directory, { create: true }).close()
  chmodSync(join(directory, 'lock.mdb'), 0o444)
  const isRoot = process.geteuid?.() === 0
  if (isRoot)
    for (const name of ['', 'data.mdb', 'holdfast.lock']) chownSync(join(directory, name), 65_534, 65_534)
  const asNobody = isRoot ? ['setpriv', '--reuid=65534', '--regid=65534', '--clear-groups'] : []
  expect(runChild('open', [directory], asNobody)).toMatchObject({ status: 0, messages: [{ opened: 0 }] })
})

test('reports the PID of the lock owner, and frees the lock as soon as it is killed', async () => {
  const directory = join(temporaryDirectory(), 'log')
  const program = fileURLToPath(new URL('children/leave-open.mjs', import.meta.url))
  const owner = spawn(process.execPath, [program, directory, 'hold'], { stdio: ['pipe', 'pipe', 'inherit'] })
  const [line] = await once(createInterface(owner.stdout), 'line')
  expect(JSON.parse(line)).toEqual({ holding: owner.pid })

  const rejected = errorOf(() => openLmdbLog(directory))
  expect(rejected).toBeInstanceOf(LogLockedError)
  expect(rejected).toMatchObject({ code: 'HOLDFAST_LOG_LOCKED', owner: { pid: owner.pid } })
  expect((rejected as Error).message).toContain(`process ${owner.pid} on host`)

  owner.kill('SIGKILL')
  await once(owner, 'exit')
  using log = openLmdbLog(directory)
  expectCommitted(log)
})
