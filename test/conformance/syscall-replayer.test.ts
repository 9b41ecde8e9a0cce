import { DiskState } from 'holdfast/internal'
import { expect, test } from 'vitest'
import { SyscallReplayer } from '../../conformance/src/trace/syscall-replayer.ts'

const escaped = (text: string): string => Buffer.from(text).toString('hex').replaceAll(/../g, '\\x$&')
const descriptor = (path: string): string => `3<${escaped(path)}>`
const open = (path: string, flags: string, result = descriptor(path)) => ({
  name: 'open',
  args: [`"${escaped(path)}"`, flags],
  result,
})

test.each([
  { previous: 'a directory', earlier: open('/data', 'O_RDONLY'), isOpenTraced: true },
  { previous: 'a directory', earlier: open('/data', 'O_RDONLY'), isOpenTraced: false },
  { previous: 'another file', earlier: open('/data/old', 'O_CREAT'), isOpenTraced: true },
])(
  'does not apply a write to an unknown file to $previous (open traced: $isOpenTraced)',
  ({ earlier, isOpenTraced }) => {
    const replayer = new SyscallReplayer({ root: '/data', disk: DiskState.empty(), volatileFiles: [] })
    const apply = (call: typeof earlier) => [...replayer.apply({ thread: 1, ...call })]
    apply(earlier)
    const before = replayer.disk
    // A kill interrupts the creation, so the trace does not show whether it took effect.
    apply(open('/data/new', 'O_CREAT', '?'))
    if (isOpenTraced) apply(open('/data/new', 'O_RDWR'))
    apply({ name: 'pwrite64', args: [descriptor('/data/new'), `"${escaped('x')}"`, '1', '0'], result: '1' })
    apply({ name: 'ftruncate', args: [descriptor('/data/new'), '10'], result: '0' })
    expect(replayer.disk).toBe(before)
  },
)
