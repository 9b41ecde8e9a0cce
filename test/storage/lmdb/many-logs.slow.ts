/** An environment with more logs than can be open at once. */
import { expect, test, vi } from 'vitest'
import { LmdbEnvironment, listLmdbLogs, openLmdbLogIn } from '../../../src/api/lmdb.ts'
import { Path } from '../../../src/base/files/index.ts'
import { verifyStores } from '../../../src/cli/check-stores.ts'
import { LmdbView } from '../../../src/storage/lmdb/index.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'
import { errorOf } from '../../support/thrown-by.ts'

const create = { create: true }

test('only open logs count against the limit', () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  const open = (name: string) => openLmdbLogIn(environment, name, create)
  const logs = Array.from({ length: 1024 }, (_, group) => open(`${group}`))
  expect(errorOf(() => open('more'))).toMatchObject({ code: 'HOLDFAST_INVALID_ARGUMENT' })
  logs[0]?.close()
  open('more').writeSync([{ kind: 'append', entries: [Buffer.from('a')] }])
  expect(listLmdbLogs(environment)).toHaveLength(1025)
})

test('verify copies the file once, for more logs than an owner can have open', async () => {
  using environment = LmdbEnvironment.open(fastDirectory(), create)
  for (let group = 0; group < 1100; group++) openLmdbLogIn(environment, `${group}`, create).close()
  using open = vi.spyOn(LmdbView, 'open')
  using close = vi.spyOn(LmdbView.prototype, 'close')
  const checks = await verifyStores(new Path(environment.directory))
  expect(checks.filter(({ errors }) => errors.length === 0)).toHaveLength(1100)
  expect([open.mock.calls.length, close.mock.calls.length]).toEqual([1, 1])
})
