import { DiskState } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { SyscallReplayer } from '../../src/trace/syscall-replayer.ts'
import { escapeText } from '../../src/trace/traced-call.ts'
import { recordScript } from '../support/scripted-trace.ts'

const descriptor = (path: string): string => `3<${escapeText(path)}>`
const open = (path: string, flags: string, result = descriptor(path)) => ({
  name: 'open',
  args: [`"${escapeText(path)}"`, flags],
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
    apply({
      name: 'pwrite64',
      args: [descriptor('/data/new'), `"${escapeText('x')}"`, '1', '0'],
      result: '1',
    })
    apply({ name: 'ftruncate', args: [descriptor('/data/new'), '10'], result: '0' })
    expect(replayer.disk).toBe(before)
  },
)

const [source, target] = [`4<${escapeText('/data/source')}>`, descriptor('/data/new')]

test.each([
  { name: 'copy_file_range', args: [source, 'NULL', target, 'NULL', '1', '0'], result: '1' },
  { name: 'sendfile', args: [target, source, 'NULL', '1'], result: '1' },
  { name: 'ioctl', args: [target, 'FICLONE', source], result: '0' },
  { name: 'fallocate', args: [target, 'FALLOC_FL_ZERO_RANGE', '0', '1'], result: '0' },
])('does not apply $name to the directory that last had its descriptor', (call) => {
  const replayer = new SyscallReplayer({ root: '/data', disk: DiskState.empty(), volatileFiles: [] })
  const apply = (next: typeof call) => [...replayer.apply({ thread: 1, ...next })]
  apply(open('/data/source', 'O_CREAT', source))
  apply({ name: 'ftruncate', args: [source, '10'], result: '0' })
  apply(open('/data', 'O_RDONLY'))
  const before = replayer.disk
  apply(call)
  expect(replayer.disk).toBe(before)
})

test.each([
  ['/data/d', ['data']],
  ['/data/d/f', ['name', 'data']],
])('after a failure to open %s, the unsynced changes are %j', (path, kinds) => {
  const recorder = recordScript([
    'mkdir d',
    'sync',
    'create d/f',
    'ftruncate d/f 1',
    'fsync d/f',
    'write d/f 0 x',
  ])
  recorder.apply({ thread: 1, ...open(path, 'O_RDONLY', '-1 EMFILE (Too many open files) (INJECTED)') })
  expect(recorder.replayer.disk.pending().map(({ kind }) => kind)).toEqual(kinds)
})

test('where no directory can be synced, a name can be lost only until its call returns', () => {
  const { points } = recordScript(['create a', 'write a 0 x', 'rename a b'], true)
  const unsynced = points.map(({ disk }) => `${[...new Set(disk.pending().map(({ kind }) => kind))]}`)
  expect(unsynced).toEqual(['name', '', 'data,size', 'data,size,name', 'data,size'])
})

// A mapping is `FILE ADDRESS LENGTH OFFSET`, in pages. Each file has three dirty pages.
test.each([
  { covers: 'two files', mappings: ['a 1 2 0', 'b 3 2 1'], synced: ['a0', 'a1', 'b1'] },
  { covers: 'two parts of a file', mappings: ['a 1 1 2', 'a 2 1 0'], synced: ['a0', 'a2'] },
  { covers: 'other memory first', mappings: ['b 3 2 0'], synced: ['b0'] },
  { covers: 'a mapping inside another', mappings: ['a 1 3 0', 'b 2 1 0'], synced: ['a0', 'a2', 'b0'] },
])('follows an msync that covers $covers', ({ mappings, synced }) => {
  const inBytes = (pages: string | undefined) => `${4096 * Number(pages)}`
  const pages = ['a0', 'a1', 'a2', 'b0', 'b1', 'b2']
  const writes = pages.map((page) => `write ${page[0]} ${inBytes(page[1])} ${page}`)
  const recorder = recordScript(['create a', 'create b', ...writes])
  for (const mapping of mappings) {
    const [name, address, length, offset] = mapping.split(' ')
    const args = [
      'NULL',
      inBytes(length),
      'PROT_READ',
      'MAP_SHARED',
      descriptor(`/data/${name}`),
      inBytes(offset),
    ]
    recorder.apply({ thread: 1, name: 'mmap', args, result: inBytes(address) })
  }
  recorder.apply({ thread: 1, name: 'msync', args: [inBytes('1'), inBytes('3'), 'MS_SYNC'], result: '0' })
  const dirty = recorder.replayer.disk
    .pending()
    .map((change) => change.kind === 'data' && String(change.bytes))
  expect(pages.filter((page) => !dirty.includes(page))).toEqual(synced)
})
