/** Interleavings that real traces show only now and then. */
import { Content, DiskState, rootInode } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { SyscallReplayer } from '../../src/trace/syscall-replayer.ts'
import { CallReader } from '../../src/trace/traced-call.ts'
import { InterruptedCalls } from '../../src/workload/interrupted-calls.ts'
import { ForkOrder } from '../../src/workload/trace-file.ts'

const escaped = (text: string): string => Buffer.from(text).toString('hex').replaceAll(/../g, '\\x$&')
const log = `3<${escaped('/data/log')}>`
const open = (flags: string): string => `open("${escaped('/data/log')}", O_CREAT|${flags}, 0666) = ${log}`
const write = (text: string): string => `write(${log}, "${escaped(text)}", ${text.length}`

/** Returns the content of the file `log` after a trace. */
function replay(lines: readonly string[], final = { name: 'log', text: '' }): string {
  const content = new Content(final.text.length).write(0, Buffer.from(final.text))
  const finalDisk = DiskState.empty().create(rootInode, final.name, content)
  const replayer = new SyscallReplayer({
    root: '/data',
    disk: DiskState.empty(),
    volatileFiles: [],
    finalDisk,
  })
  const [reader, order] = [new CallReader(), new ForkOrder((call) => [...replayer.apply(call)])]
  for (const call of lines.flatMap((line) => reader.parse(line) ?? [])) order.add(call)
  order.end()
  const { disk } = replayer
  return String(disk.contentOf(disk.namesIn(rootInode).get('log') ?? -1)?.read(0, 100))
}

test.each([
  { flags: 'O_APPEND', name: 'log', text: 'abbc' },
  { flags: 'O_APPEND', name: 'log', text: 'cbba' },
  { flags: 'O_APPEND', name: 'renamed', text: 'bbca' },
  { flags: 'O_WRONLY', name: 'log', text: 'cabb' },
])('orders concurrent writes with $flags as in the final file $name: $text', ({ flags, ...final }) => {
  const trace = [
    `1 ${open(flags)}`,
    '1 fork() = 2',
    '1 fork() = 3',
    `1 ${write('a')} <unfinished ...>`,
    `2 ${write('bb')} <unfinished ...>`,
    `3 ${write('c')} <unfinished ...>`,
    '1 <... write resumed>) = 1',
    '2 <... write resumed>) = 2',
    '3 <... write resumed>) = 1',
  ]
  expect(replay(trace, final)).toBe(final.text)
})

test('gives a child the descriptors of its own parent while two forks are unfinished', () => {
  const trace = [
    '1 fork() = 2',
    `1 ${open('O_WRONLY')}`,
    `2 ${open('O_WRONLY')}`,
    `2 ${write('....')}) = 4`,
    '1 vfork( <unfinished ...>',
    '2 vfork( <unfinished ...>',
    `4 ${write('b')}) = 1`,
    `3 ${write('a')}) = 1`,
    '1 <... vfork resumed>) = 3',
    '2 <... vfork resumed>) = 4',
  ]
  expect(replay(trace)).toBe('a...b')
})

test.each([
  ['CLONE_VM|CLONE_FILES', 'ba'],
  ['SIGCHLD', 'aab'],
])('shares descriptors according to the flags %s', (flags, expected) => {
  const trace = [
    `1 ${open('O_WRONLY')}`,
    `1 ${write('aa')}) = 2`,
    `1 clone(child_stack=NULL, flags=${flags}) = 2`,
    `2 ${open('O_WRONLY')}`,
    `1 ${write('b')}) = 1`,
  ]
  expect(replay(trace)).toBe(expected)
})

test.each([
  { result: '?', paths: ['log'] },
  { result: '? <unavailable>', paths: ['log'] },
  { result: '-1 (errno 18446744073709551615)', paths: ['log'] },
  { result: '1', paths: ['log'] },
  { result: '257', paths: ['log'] },
  { result: '2', paths: [] },
])('doubts $paths if a write of 2 bytes gives $result, until its thread goes on', ({ result, paths }) => {
  const interrupted = new InterruptedCalls()
  interrupted.apply({ thread: 1, name: 'write', args: [log, `"${escaped('ab')}"`, '2'], result }, 'log')
  interrupted.apply({ thread: 2, name: 'exit_group', args: ['0'], result: '?' }, undefined)
  expect(interrupted.listPaths()).toEqual(paths)
  interrupted.apply({ thread: 1, name: 'exit_group', args: ['0'], result: '?' }, undefined)
  expect(interrupted.listPaths()).toEqual([])
})
