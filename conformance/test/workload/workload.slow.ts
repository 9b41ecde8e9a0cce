/** Checks `--workload`, and through it the model of each way to write and sync a file. */
import { expect, test } from 'vitest'
import { testSeed } from '../../../test/support/property-parameters.ts'
import { crashTest, runCommand, writeKnown } from '../support/command.ts'
import { python } from '../support/python.ts'

test('gives the checker the output of a workload that reopens /dev/stdout', () => {
  const { status, output } = crashTest([
    '--workload',
    'for n in 1 2 3; do echo $n >> data; sync data .; echo $n > /dev/stdout; done',
    '--check',
    'while read n; do grep -q $n data || exit 1; done',
    '--effort',
    '0.05',
  ])
  expect(status, output).toBe(0)
})

test('a known stale lock does not tolerate a loss that the checker reports with another exit code', () => {
  const common = [
    `--known=${writeKnown({})}`,
    '--effort=0.1',
    '--setup=touch data',
    '--check=[ -e lock ] && exit 2; [ $(wc -l) -le $(wc -l < data) ]',
  ]
  const workload = (sync: string) =>
    `--workload=: > lock; for n in 1 2 3; do echo $n >> data; ${sync} echo $n; done; sync data; rm lock; sync .`
  const written = runCommand([
    ...common,
    workload('sync data;'),
    `--seed=${Math.abs(testSeed)}`,
    '--update-known',
  ])
  expect(written.status, written.output).toBe(0)
  const { status, output, findings } = runCommand([...common, workload('')])
  const added = findings.filter(({ known }) => known === undefined).map(({ cause }) => cause)
  expect(status, output).toBe(1)
  expect(added, output).toContain('the workload leaves its write to store/data unsynced')
})

/** Runs Python code that must durably change the file `data` from "old" to "new". */
function change(code: string) {
  const prelude =
    'from os import *; import ctypes, mmap; c = ctypes.CDLL(None); d = open(".", 0); f = open("data", O_RDWR)'
  return crashTest([
    '--setup',
    'printf old > data; printf new > other',
    '--effort',
    '0.02',
    '--workload',
    `${python} -c '${prelude}; ${code}; print("done")'`,
    '--check',
    '! read line || [ "$(head -c 3 data)" = new ]',
  ])
}

test.each([
  // The portable builds of Python lack pwritev2 and copy_file_range.
  'RWF_DSYNC = 2; n = ctypes.c_char_p; c.pwritev2(f, (n * 4)(b"n", n(1), b"ew", n(2)), 2, ctypes.c_int64(-1), RWF_DSYNC)',
  'write(f, b"new"); c.mmap.restype = p = ctypes.c_void_p; c.msync(p(c.mmap(0, 3, mmap.PROT_READ, mmap.MAP_SHARED, f, 0)), 3, 4)',
  'write(f, b"new"); c.syncfs(d)',
  'read(f, 1); write(dup(f), b"ew"); pwrite(f, b"n", 0); fdatasync(f)',
  'c.copy_file_range(open("other", 0), None, f, None, 3, 0); fsync(f)',
  'sendfile(f, open("other", 0), 0, 3); fsync(f)',
  'c.renameat2(d, b"data", d, b"other", 2); fsync(d)',
  't = open(".", O_TMPFILE | O_RDWR); write(t, b"new"); fsync(t); unlink("data"); link(f"/proc/self/fd/{t}", "data", dst_dir_fd=d); fsync(d)',
  'symlink(getcwd() + "/other", "link"); symlink(".", "here"); rename("here/link", "data"); fsync(d)',
  'link("data", "twin"); write(open("twin", O_RDWR | O_SYNC), b"new")',
  'write(f, b"new"); pwrite(f, b"end", 2**31); fsync(f)',
])('accepts %s', (code) => {
  const { status, output } = change(code)
  expect(status, output).toBe(0)
})

test.each([
  ['write(f, b"new"); c.sync_file_range(f, 0, 0, 7)', 1, 'leaves its write to store/data unsynced'],
  ['rename("other", "data")', 1, 'no directory sync after the rename of store/other to store/data'],
  ['r, w = pipe(); write(w, b"new"); splice(r, f, 3); fsync(f)', 3, 'changes store/data with splice'],
  ['pass', 3, 'changed nothing'],
  ['write(f, b"bad")', 2, 'Even without a crash, the checker exited with code 1'],
])('does not pass %s', (code, status, message) => {
  expect(change(code)).toMatchObject({ status, output: expect.stringContaining(message) })
})
