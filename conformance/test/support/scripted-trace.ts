/** Feeds a recorder the system calls of a short script, as strace would report them. */

import { DiskState } from 'holdfast/internal/disk'
import { type CrashPoint, Recorder } from '../../src/trace/recorder.ts'
import { escapeText } from '../../src/trace/traced-call.ts'

const resolve = (path: string): string =>
  escapeText(path === '.' ? '/data' : `/data/${decodeURIComponent(path)}`)

/**
 * Each step is a call and its arguments, such as `write PATH OFFSET TEXT`, `rename FROM TO` or `fsync PATH`. Write
 * a space in a path as `%20`. The steps `acknowledge`, `begin-close` and `end-close` are events of the store.
 */
export function recordScript(
  steps: Iterable<string>,
  syncsNames = false,
  phase = 'append',
  killedAt?: CrashPoint<undefined>,
): Recorder<undefined> {
  const recorder = new Recorder(
    { root: '/data', disk: killedAt?.disk ?? DiskState.empty(), volatileFiles: [], syncsNames },
    () => undefined,
    killedAt,
  )
  recorder.phase = phase
  const apply = (name: string, args: string[], result = '0') =>
    recorder.apply({ thread: 1, name, args, result })
  for (const step of steps) {
    const [name = '', path = '.', argument = '', text = ''] = step.split(' ')
    const [quoted, descriptor] = [`"${resolve(path)}"`, `3<${resolve(path)}>`]
    if (name === 'acknowledge') {
      recorder.mark('acknowledgement', 'acknowledged')
      recorder.addPoint('acknowledged', true)
    } else if (name === 'begin-close') {
      recorder.startClose()
      recorder.phase = 'reopen'
    } else if (name === 'end-close') {
      recorder.endClose()
      recorder.phase = phase
    } else if (name === 'rename') apply(name, [quoted, `"${resolve(argument)}"`])
    else if (name === 'mkdir') apply(name, [quoted, '0755'])
    else if (name === 'unlink' || name === 'rmdir') apply(name, [quoted])
    else if (name === 'sync') apply(name, [])
    else {
      const flags = { create: 'O_RDWR|O_CREAT', 'synced-write': 'O_RDWR|O_DSYNC' }[name] ?? 'O_RDWR'
      apply('open', [quoted, flags, '0644'], descriptor)
      const length = `${text.length}`
      if (name.endsWith('write'))
        apply('pwrite64', [descriptor, `"${escapeText(text)}"`, length, argument], length)
      else if (name !== 'create') apply(name, [descriptor, argument])
    }
  }
  return recorder
}
