/** Checks that stores with mapped files are blamed for their bugs, and for nothing else. */
import { expect, test } from 'vitest'
import { crashTest, projectPath } from '../support/command.ts'
import { python } from '../support/python.ts'
import { testMappedWorkload } from './mapped-workload.ts'

test.each([
  ['fsync after munmap', 'm[4096] = 1; m.close(); os.fsync(f); ack()'],
  ['a sync by another process', 'm[4096] = 1; os.system("sync data"); ack()'],
  ['a write by a forked process', 'if os.fork() == 0: m[4096] = 1; os._exit(0)\nos.wait(); m.flush(); ack()'],
  ['a mapping that grows by a large hole', 'm.resize(2**32); m[4096] = 1; m.flush(); ack()'],
  ['a write beyond a hole', 'm.resize(2**24); m[-1] = m[4096] = 1; m.flush(); ack()'],
  ['pwrite to a mapped file', 'm[4097] = 1; os.pwrite(f, b"x", 4096); m.flush(); ack()'],
  ['a write after the last call', 'm[4096] = 1; m.flush(); ack(); m[0] = 1'],
  [
    'a file that is renamed while it is mapped',
    `o = mmap.mmap(os.open("other", os.O_RDWR), 0); os.rename("other", "data")
o[4096] = 1; o.flush(); os.fsync(os.open(".", 0)); ack()`,
  ],
  [
    'another process that maps another file at the same address',
    `if os.fork() == 0: m.close(); mmap.mmap(os.open("other", os.O_RDWR), 0); os._exit(0)
os.wait(); m[4096] = 1; m.flush(); ack()`,
  ],
])('accepts %s', (_, code) => {
  const { status, output } = testMappedWorkload(code)
  expect(status, output).toBe(0)
})

test('finds a page that is cleared and then restored', () => {
  const { status, output } = testMappedWorkload(
    'm[4096] = 1; m.flush(); ack()\nfor n in 0, 1: m[4096] = n; m.flush()',
  )
  expect(status, output).toBe(1)
})

test('does not call the loss of a mapped write a kill at the creation of a file', () => {
  const code = 'm[4096] = 1; os.mkdir("done"); m.flush(); ack()'
  const { findings } = testMappedWorkload(code, '[ ! -e done -a $n = 0 ] || [ $(page 1) = 1 ]')
  expect(findings.map(({ cause }) => cause)).toEqual([
    expect.stringContaining('interrupted write to store/data'),
  ])
})

test.each([
  ['maps a file', `${python} -c 'import mmap, os; mmap.mmap(os.open("f", os.O_RDWR), 0)'`],
  ['reads the boot ID', 'read -r id </proc/sys/kernel/random/boot_id'],
])('does not claim that a kill is enough if the store %s', (_, start) => {
  const program = `${start}; rm f; echo 1 >f; sync f .; echo 1`
  const check = '[ -s f ] && { ! read -r n || grep -q 1 f; }'
  const { output } = crashTest(['--setup', 'echo 0 >f', '--workload', program, '--check', check])
  expect(output).toContain('after a crash that follows')
  expect(output).not.toContain('kill')
})

/** Each writer syncs a page of data before the page that commits it. ctypes releases Python's global lock. */
const writers = (start: string) => `import ctypes, multiprocessing
base = ctypes.addressof(ctypes.c_char.from_buffer(m)); msync = ctypes.CDLL(None).msync
def write(first):
  for n in range(1, 60):
    for page in first, first + 1: m[page * 4096] = n; msync(ctypes.c_void_p(base + page * 4096), 1, 4)
    if first == 0: ack(n)
other = ${start}(target=write, args=[2]); other.start(); write(0); other.join()`

test.each(['threading.Thread', 'multiprocessing.get_context("fork").Process'])(
  'keeps the order of the writes and syncs of a concurrent %s',
  (start) => {
    const condition = '[ $(page 0) -ge $(page 1) -a $(page 1) -ge $n -a $(page 2) -ge $(page 3) ]'
    const { status, output } = testMappedWorkload(writers(start), condition, 1)
    expect(status, output).toBe(0)
  },
)

test('is incomplete if another process continues the store', () => {
  const { status, output } = testMappedWorkload(`import signal
child = os.fork()
while child and os.waitpid(child, os.WNOHANG)[0] == 0: os.kill(child, signal.SIGCONT)
for n in range(0 if child else 200): m[4096] = n; m.flush(); ack(n)`)
  expect({ status, output }).toEqual({
    status: 3,
    output: expect.stringContaining('another process continued it'),
  })
})

const testLog = (bug: string, ...args: string[]) =>
  crashTest([
    '--command',
    `${python} -u '${projectPath('conformance/test/stores/mapped-log.py')}' ${bug}`,
    ...args,
  ])

test('passes a mapped log whose long replies are single unbuffered writes', () => {
  const { status, output } = testLog('', '--effort', '0.1')
  expect(status, output).toBe(0)
})

test.each([
  ['power-loss', 'one-sync', 'after an interrupted write to store/log during append'],
  ['power-loss', 'no-sync', 'append leaves its write to store/log unsynced'],
  ['io-errors', 'no-sync', 'append leaves its write to store/log unsynced'],
  ['io-errors', 'ignore-error', 'after a failed sync of store/log during append'],
])('%s finds the bug %s in a mapped log', (fault, bug, cause) => {
  const { findings } = testLog(bug, '--fault', fault, '--effort', '0.1')
  expect(findings.map((finding) => finding.cause)).toEqual([expect.stringContaining(cause)])
})

const testLmdb = (query: string) =>
  crashTest([
    `${projectPath('scripts/third-party/lmdb.ts')}?${query}`,
    '--fault',
    'power-loss',
    '--effort',
    '0.1',
  ])

test('passes LMDB with useWritemap', () => {
  const { status, output } = testLmdb('useWritemap=true&overlappingSync=false')
  expect(status, output).toBe(0)
  expect(output.match(/^warning .* store\/data.mdb is written through mmap/gm)).toHaveLength(1)
})

test('fails LMDB with useWritemap and noSync', () => {
  const { findings } = testLmdb('useWritemap=true&noSync=true')
  expect(findings.map(({ cause }) => cause)).toContain('set leaves its write to store/data.mdb unsynced')
})

test('blames lmdb-js with its defaults only for a crash in its first commit', () => {
  const { results, findings } = testLmdb('')
  expect(results.map(({ outcome }) => outcome)).not.toContain('incomplete')
  for (const { trace } of findings) expect(trace.join().split('restart')[0]).not.toContain('returned')
})
