/** Checks that a test runner with many adapters keeps the processes of those under test, and no others. */
import { expect, test } from 'vitest'
import { asTestOf, StorageProcess } from '../../dist/recording/storage-process.js'
import { listCrashTests } from '../../dist/run/crash-tests.js'

const targetOf = (name: string) => ({
  kind: 'key-value' as const,
  adapterUrl: new URL(`../stores/planted-file.mjs?bug=none&name=${name}`, import.meta.url).href,
})

/** Takes a process of an adapter, and returns it to the pool. */
function use(name: string): StorageProcess {
  const process = StorageProcess.acquire(targetOf(name))
  process.release({ kind: 'finished', hits: [], leftover: undefined, outsidePaths: [] })
  return process
}

const runTest = (name: string) => asTestOf(targetOf(name), async () => use(name))

test('the idle processes of an adapter serve its next test, until another adapter is tested', async () => {
  const first = await runTest('first')
  expect(await runTest('first')).toBe(first)
  await listCrashTests(targetOf('second').adapterUrl)
  expect(use('first')).not.toBe(first)
  expect(await first.exited).toMatchObject({ cause: 'kill' })
})

test('a test keeps its process, however many others run meanwhile', async () => {
  await asTestOf(targetOf('waiting'), async () => {
    const kept = await runTest('waiting')
    for (let other = 0; other < 20; other++) await runTest(`other-${other}`)
    expect(use('waiting')).toBe(kept)
  })
})
