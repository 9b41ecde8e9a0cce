// Simulates a slower disk with an LD_PRELOAD library. Requires Linux and a C compiler.
import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const source = fileURLToPath(new URL('slow-disk.c', import.meta.url))

/**
 * Compiles the library into `directory`, and returns an environment that adds `microseconds` to each flush.
 */
export function slowerDisk(directory, microseconds) {
  const library = join(directory, 'slow-disk.so')
  const { status } = spawnSync('cc', ['-O2', '-shared', '-fPIC', '-o', library, source, '-ldl'], {
    stdio: 'inherit',
  })
  if (status !== 0)
    throw new Error('Cannot compile slow-disk.c: Linux and a C compiler named cc are required')
  return { ...process.env, LD_PRELOAD: library, EXTRA_MICROSECONDS: String(microseconds) }
}
