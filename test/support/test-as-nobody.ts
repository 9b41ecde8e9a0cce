import { spawnSync } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { test } from 'vitest'

const program = fileURLToPath(import.meta.url)
const isRoot = process.getuid?.() === 0

/**
 * A test that runs programs as an unprivileged user. When running as root, it is skipped if the user `nobody`
 * cannot read the checkout.
 */
export const testAsNobody = test.skipIf(
  isRoot && spawnSync('test', ['-r', program], { uid: 65_534, gid: 65_534 }).status !== 0,
)
