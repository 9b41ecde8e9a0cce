import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const program = fileURLToPath(new URL('./children/state-beyond-heap.mjs', import.meta.url))

test.each([
  // About 100 MB if held as JavaScript objects.
  { heapMebibytes: 32, keys: 200_000, valueBytes: 64 },
  // About 1 GiB. A larger value would need two LMDB pages.
  { heapMebibytes: 128, keys: 275_000, valueBytes: 3_900 },
])(
  'sends, installs, reopens and reads a state larger than the heap: %o',
  ({ heapMebibytes, keys, valueBytes }) => {
    const args = [
      `--max-old-space-size=${heapMebibytes}`,
      program,
      temporaryDirectory(),
      keys,
      valueBytes,
    ].map(String)
    const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
    expect({ status, stdout, stderr }).toMatchObject({ status: 0 })
    const { peakBytes, ...received } = JSON.parse(stdout)
    expect(received).toEqual({ isSame: true, keys })
    expect(peakBytes).toBeLessThan(300 * 2 ** 20)
  },
)
