/** A key-value member outlives an error that the kernel returns, which a failpoint only imitates. */
import { execFile } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { describe, expect } from 'vitest'
import { userProject } from '../../../test/support/document-examples.ts'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { initStore } from '../../../test/support/init-store.ts'
import { isStraceMissing, strace } from '../../../test/support/strace.ts'
import { engineTest } from '../engines/engine-test.ts'

/** Creates the store, or else writes until the member has reopened it, and then checks the acknowledged keys. */
const program = `
  import assert from 'node:assert/strict'
  import { setTimeout } from 'node:timers/promises'
  import { openKeyValue, tcpTransport } from 'holdfast-cluster'
  const [address, step] = process.argv.slice(1)
  const events = []
  const kv = await openKeyValue({
    directory: 'member',
    id: 1,
    members: { 1: address },
    transport: tcpTransport({ insecure: true }),
    backend: 'lmdb',
    timeoutMs: 60_000,
    onEvent: (event) => events.push(event),
  })
  const acknowledged = []
  for (let key = 0; step === 'fail' && !events.some(({ kind }) => kind === 'reopened'); key++) {
    await kv.put(String(key), 'a').then(() => acknowledged.push(String(key)), () => undefined)
    await setTimeout(20)
  }
  for (const key of acknowledged) {
    const read = () => kv.get(key).catch(() => setTimeout(20).then(read))
    assert(await read(), 'lost key ' + key)
  }
  console.log(events.find(({ kind }) => kind === 'failed')?.error.reason)
  process.exit()`

describe.skipIf(isStraceMissing)('with strace', () => {
  engineTest.for([
    { file: 'data.mdb', injection: 'fdatasync:error=EIO:when=4' },
    { file: 'segment-0000000001', injection: 'pwrite64:error=EIO:when=30' },
  ])('a member reopens after $injection on $file', async ({ file, injection }) => {
    const cwd = userProject()
    const node = [process.execPath, '--input-type=module', '-e', program, await freeAddress()]
    const run = ([command = '', ...args]: readonly string[]) => promisify(execFile)(command, args, { cwd })
    initStore(join(cwd, 'member'))
    await run([...node, 'create'])
    const names = readdirSync(join(cwd, 'member'), { recursive: true, encoding: 'utf8' })
    const path = join(cwd, 'member', names.find((name) => name.endsWith(file)) ?? '')
    const tracer = strace(join(cwd, 'trace'), 'fdatasync,pwrite64', [injection])
    const { stdout } = await run([...tracer, '-P', path, ...node, 'fail'])
    expect(stdout).toBe('io\n')
  })
})
