/** Checks that Holdfast's settings avoid the loss in lmdb-js that `docs/findings.md` describes. */
import { expect, test } from 'vitest'
import { isStraceMissing, strace } from '../../support/strace.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { runChild } from '../log/run-child.ts'

/** Has the effect of a new boot ID. */
const afterReboot = ['env', 'LMDB_RESTORE=safe']

test.skipIf(isStraceMissing).each([
  ['holdfast', 'new'],
  // The control, which shows that these steps provoke the loss.
  ['default', 'old'],
])('after a crash in the first commit, LMDB with %s settings reboots to the %s value', (settings, value) => {
  const args = [settings, temporaryDirectory()]
  const killer = strace('/dev/null', 'fdatasync', ['fdatasync:signal=KILL'])
  expect(runChild('lmdb-put', [...args, 'interrupted'], killer).signal).toBe('SIGKILL')
  expect(runChild('lmdb-put', [...args, 'old', 'new'], afterReboot).status).toBe(0)
  expect(runChild('lmdb-put', args, afterReboot).messages).toEqual([value])
})
