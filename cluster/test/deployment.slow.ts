/** Follows cluster/docs/deployment.md from the certificates to the first write. */

import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { expect, vi } from 'vitest'
import { read } from '../../test/support/document-examples.ts'
import { freeAddress } from '../../test/support/free-ports.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { Deployment } from './deployment.ts'
import { engineTest } from './engines/engine-test.ts'
import { Authority } from './tcp/certificates.ts'

engineTest('the start script forms a cluster with the documented certificates', async () => {
  const [, script = ''] =
    /^```sh certificates\.sh\n(.*?)^```$/ms.exec(read('cluster/docs/deployment.md')) ?? []
  const cwd = temporaryDirectory()
  execFileSync('sh', ['-ec', script.replace('10.0.0.1', '127.0.0.1')], { cwd, stdio: 'pipe' })

  const founders = { 1: await freeAddress(), 2: await freeAddress() }
  const deployment = new Deployment('raft', founders)
  for (const id of [1, 2] as const)
    deployment.start(id, founders[id], { TLS_DIRECTORY: join(cwd, 'tls-127.0.0.1') })
  for (const id of [1, 2]) await deployment.ready(id)

  await deployment.process(1).request('write', { key: 'a', value: 1 })
  expect(await deployment.process(2).request('read', { key: 'a' })).toMatchObject({ result: 1 })
})

engineTest('the start script does not let a sole founder start over on an empty volume', async () => {
  const address = await freeAddress()
  const deployment = new Deployment('raft', { 1: address })
  await deployment.installTls(new Authority().identity('127.0.0.1'))
  const founder = deployment.start(1, address)

  await vi.waitFor(() => expect(founder.stderr).toMatch(/LogNotFoundError|cluster-joined/), 120_000)
  expect(existsSync(deployment.directory(1))).toBe(false)
  expect(await founder.exited).toBe(1)
})
