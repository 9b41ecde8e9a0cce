/** Diagnoses scripted crashes, and checks what their IDs are made from. */
import { describe, expect, test } from 'vitest'
import { diagnoseScripted, keptWhole } from '../support/scripted-crash.ts'
import { recordScript } from '../support/scripted-trace.ts'

/** Returns the bug of a store that fails if a power failure undoes the last call that matches `call`. */
async function bugOfLosing(call: RegExp, script: readonly string[]) {
  const point = recordScript(script).addPoint('end', false)
  const pending = point.disk.pending()
  const lost = pending.findLast(({ origin }) => call.test(origin.syscall))
  const kept = pending.filter(({ number }) => number !== lost?.number)
  let checks = 0
  const { bug } = await diagnoseScripted(
    {
      point,
      // The diagnosis keeps the state that it was given, because all the others pass.
      check: async () => ({ violation: checks++ === 0 ? { rule: 'lost', text: '' } : undefined, trace: [] }),
    },
    keptWhole(kept),
  )
  return bug
}

describe.each([
  ['stays', []],
  ['is removed', ['unlink s1/state', 'rmdir s1']],
  ['is renamed', ['rename s1 done']],
])('a missing sync of a directory that %s', (_, later) => {
  test('names that directory, if it was never synced', async () => {
    const script = ['mkdir s1', 'fsync .', 'create s1/state', ...later]
    expect(await bugOfLosing(/^open/, script)).toBe('any creation in s#')
  })

  test('names the file, if the directory was synced before', async () => {
    const script = ['mkdir s1', 'sync', 'create s1/a', 'fsync s1', 'create s1/state', ...later]
    expect(await bugOfLosing(/^open/, script)).toBe('creation of s#/state in a call')
  })
})
