/** Skips tests on a host that lacks something, and records what. */
import { spawnSync } from 'node:child_process'
import { TestRunner } from 'vitest'
import { isStraceMissing } from './strace.ts'

declare module 'vitest' {
  interface TaskMeta {
    /** The feature for whose lack the test was skipped. */
    needs?: string
  }
}

const isPosix = process.platform !== 'win32'

const features = {
  Linux: process.platform === 'linux',
  strace: !isStraceMissing,
  openssl: spawnSync('openssl', ['version']).error === undefined,
  'a POSIX shell': isPosix,
  'POSIX directory flushes': isPosix,
  'POSIX permissions': isPosix,
  'POSIX named pipes': isPosix,
  // Windows reserves them for administrators and for Developer Mode, and Wine has none.
  'POSIX symbolic links': isPosix,
  // Windows refuses most such changes, or delays them until the file is closed.
  'POSIX rules for deleting and renaming open files': isPosix,
}

/** Skips the rest of the current test unless the host has `feature`. */
export function needs(feature: keyof typeof features): void {
  if (features[feature]) return
  const test = TestRunner.getCurrentTest()
  if (test === undefined) throw new Error('Call needs() inside a test')
  test.meta.needs = feature
  test.context.skip(`needs ${feature}`)
}
