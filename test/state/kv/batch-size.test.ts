import { expect, test } from 'vitest'
import type { Command } from '../../../src/state/kv/index.ts'
import { applyNext } from '../../support/apply-next.ts'
import { backends, startStore } from './adapters.ts'

const put: Command = { kind: 'put', key: Buffer.from('key'), value: Buffer.alloc(2 ** 20) }

test.each(backends)('$name refuses a batch that no commit can hold, and stays usable', async (adapter) => {
  const store = await startStore(adapter)
  const tooMany = Array(1100).fill(put)
  await expect(store.execute(tooMany)).rejects.toThrow(/Split the batch/)
  await expect(applyNext(store, tooMany)).rejects.toThrow(/Split the batch/)
  await expect(store.execute(new Array(2 ** 32 - 1))).rejects.toThrow(/a command in each item/)
  expect(await store.execute([put])).toMatchObject([{ code: 'OK', revision: 1 }])
})
