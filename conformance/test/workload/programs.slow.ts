/** Checks that `--workload` follows what real programs do, and passes them only with evidence. */
import { spawnSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { describe, expect, test } from 'vitest'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { recordProgram } from '../../dist/workload/record-program.js'
import { recordWorkload } from '../../dist/workload/record-workload.js'
import { crashTest, isRunning, projectPath } from '../support/command.ts'
import { python } from '../support/python.ts'

const appendLines = (path: string, sync = `sync ${path}`): string =>
  `for n in 1 2 3; do echo $n >> ${path}; ${sync}; echo $n; done`
const checkLines = (path: string): string => `while read -r n; do grep -aqx -- "$n" ${path} || exit; done`
const inPython = (code: string): string => `${python} -E -c 'from os import *\n${code}'`

const correct = { setup: ': > log', workload: appendLines('log'), check: checkLines('log') }

function run(changes: Readonly<Record<string, string>>, words: readonly string[] = []) {
  const options = { ...correct, effort: '0.03', ...changes }
  return crashTest(
    Object.entries(options)
      .flatMap(([name, value]) => [`--${name}`, value])
      .concat(words),
  )
}

function expectRun(changes: Readonly<Record<string, string>>, expected: number, message = ''): void {
  const { status, output } = run(changes)
  expect(status, output).toBe(expected)
  expect(output.replaceAll(/\s+/g, ' ')).toContain(message)
}

describe('several processes', () => {
  test.each(['O_APPEND', '0'])('write through one descriptor with flags %s', (flags) => {
    const workload = inPython(`f = open("log", O_WRONLY | ${flags}); children = [fork(), fork()]
for n in range(100):
  line = b"%d-%d\\n" % (getpid(), n); write(f, line); fsync(f)
  if n % 10 == 9: write(1, line)
for child in filter(None, children if children[1] else []): waitpid(child, 0)`)
    // Shared offsets can leave a hole of zeros before a line.
    expectRun({ workload, check: 'while read -r n; do grep -aq -- "$n" log || exit; done' }, 0)
  })

  test('keep their own offsets under the same descriptor number', () => {
    const workload = `exec 3<> log; echo 1 >&3; (exec 3<> log; read n <&3; echo 2 >&3; echo 3 >&3)
      printf 2 >&3; sync log; echo 3`
    expectRun({ workload }, 0)
  })

  test('keep their own working directories', () => {
    const workload =
      inPython(`f = open("new", O_WRONLY | O_CREAT); write(f, b"1\\n"); fsync(f); d = open(".", 0)
if fork() == 0: chdir("/"); _exit(0)
wait(); rename("new", "log"); fsync(d); print(1)`)
    expectRun({ workload }, 0)
  })
})

test('finds a server that replies before its sync', () => {
  const workload = inPython(`(replies, reply), (requests, request) = pipe(), pipe()
if fork() == 0:
  f = open("log", O_WRONLY); close(request)
  while line := read(requests, 9): write(f, line); write(reply, line); fsync(f)
  _exit(0)
import time
for n in range(20): write(request, b"%d\\n" % n); line = read(replies, 9); time.sleep(0.003); write(1, line)
close(request); wait()`)
  expectRun({ workload, effort: '0.1' }, 1, 'checker rejected')
})

describe('modes and owners', () => {
  test('are those of the crash point', () => {
    const setup = ': > log; mkdir -m 700 old'
    const workload = `umask 027; mkdir new; echo > new/a; echo > new/b; sync; echo 640
      chmod 604 new/a; rm new/b; echo 1 > log; sync; echo 604`
    const check = `case $(tail -n 1) in
      640) [ ! -e new/b ] || [ "$(stat -c %a old new new/b | xargs)" = "700 750 640" ] ;;
      604) [ "$(stat -c %a new/a)" = 604 ] ;;
    esac`
    expectRun({ setup, workload, check }, 0)
  })

  test('make the test incomplete if they deny reading', () => {
    // Root could read the file otherwise.
    const prefix =
      process.getuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override,-dac_read_search'] : []
    const main = [process.execPath, projectPath('conformance/dist/run/main.js')]
    const options = ['--workload', ': > lock; chmod 200 lock', '--check', 'true']
    const { status, stdout } = spawnSync('env', [...prefix, ...main, ...options], { encoding: 'utf8' })
    expect(status, stdout).toBe(3)
    expect(stdout).toContain('store/lock is not readable')
  })

  test.skipIf(process.getuid?.() !== 0)('let root switch to another user (needs root)', () => {
    const asNobody = (command: string) => `runuser -u nobody -- sh -c '${command}'`
    const workload = asNobody(`umask 077; ${appendLines('$PWD/new', 'sync new .')}`)
    const check = asNobody(`${checkLines('$PWD/new')} < $HOLDFAST_OUTPUT && touch new`)
    expectRun({ setup: 'chown nobody .', workload, check }, 0)
  })
})

test('stops the daemons that each command leaves running', () => {
  const pids = join(temporaryDirectory(), 'pids')
  // This one leaves the session, drops its environment and its parent, and keeps standard error open.
  const daemon = `(env -i setsid sh -c 'cd /; echo $$; exec sleep 600' &) | head -n 1 >> ${pids};`
  const commands = Object.entries(correct).map(([name, command]) => [name, `${daemon} ${command}`])
  expectRun({ ...Object.fromEntries(commands), volatile: 'pids' }, 0, 'the workload left sleep running')
  const started = readFileSync(pids, 'utf8').trim().split('\n').map(Number)
  expect(started.length).toBeGreaterThan(5)
  expect(started.filter(isRunning)).toEqual([])
})

test('follows a workload whose server is killed while it writes', () => {
  const server = `(trap '' TERM; while :; do echo x >> busy; sleep 0.01; done) &`
  expectRun({ workload: `${server} ${correct.workload}` }, 0, 'running, which was stopped')
})

test('follows 200 writers that are killed, some just as their write returns', async () => {
  const workload = `sleep 600 & ${correct.workload}
    for round in $(seq 25); do
      writers=
      for n in $(seq 8); do (while :; do echo x; done >> busy-$round-$n) & writers="$writers $!"; done
      kill -KILL $writers; wait $writers || :
    done`
  const { output } = await recordWorkload({ ...correct, workload }, new Map())
  expect(String(output)).toBe('1\n2\n3\n')
})

test('checks data that refers to the working directory by its absolute path', () => {
  const setup = ': > log; echo $PWD/log > path'
  const check = checkLines('$(cat path || echo none)')
  expectRun({ setup, check }, 0)
  expectRun({ setup, check, workload: appendLines('log', ':') }, 1)
})

test('checks data that has an absolute path only until the next clean state', () => {
  const workload = `echo $PWD/log > journal; ${correct.workload}; rm journal`
  expectRun({ workload, check: `! grep -aq log journal || [ -e "$(cat journal)" ] && ${correct.check}` }, 0)
})

describe('io_uring', () => {
  const setUp = 'import ctypes; c = ctypes.CDLL(None); ring = c.syscall(425, 8, bytes(120))'
  const hasRings = spawnSync('sh', ['-c', inPython(`${setUp}; assert ring >= 0`)]).status === 0
  const withRing = (code: string) => ({ workload: `${inPython(`${setUp}; ${code}`)} && ${correct.workload}` })

  test('is refused', () => expectRun(withRing('assert ring < 0'), 0))

  test.skipIf(!hasRings)('makes a test incomplete only if it is used (needs permission to submit)', () => {
    expectRun(withRing('assert ring >= 0'), 0)
    expectRun(withRing('assert c.syscall(426, ring, 0, 0, 0, 0, 0) == 0'), 3, 'uses io_uring')
  })

  test.skipIf(!hasRings)('is not a finding in a store that needs it (needs permission to submit)', () => {
    const store = `import runpy; runpy.run_path("${projectPath('conformance/examples/log.py')}")`
    const command = inPython(`${setUp}; assert ring >= 0; ${store}`)
    const { status, output } = crashTest(['--command', command, '--fault', 'power-loss', '--effort', '0.02'])
    expect(status, output).toBe(3)
    expect(output).toContain('uses io_uring')
  })
})

describe('data outside the working directory', () => {
  test.each([
    ['a write', 'echo 1 > OUT/file'],
    ['a temporary file that is renamed', 'echo 1 > OUT/tmp; mv OUT/tmp OUT/file'],
    ['a file that is created through a link', ': > link/file'],
    ['a file that is removed through a link', 'rm link/old'],
  ])('makes the test incomplete after %s', (_, command) => {
    const outside = temporaryDirectory()
    const setup = `: > log; : > ${outside}/old${command.includes('link') ? `; ln -s ${outside} link` : ''}`
    const workload = `${command.replaceAll('OUT', outside)}; ${correct.workload}`
    expectRun({ setup, workload }, 3, `changed ${outside}/`)
  })

  test.each([
    ['an empty file', ': > OUT/new', 'test -e OUT/new'],
    ['a symbolic link', 'ln -s 1 OUT/new', 'readlink OUT/new'],
    ['a deletion', 'rm OUT/old', 'test ! -e OUT/old'],
    ['a directory listing', 'rm OUT/old', 'echo OUT/*'],
  ])('makes the test incomplete if the checker consults %s', (_, change, lookup) => {
    const outside = temporaryDirectory()
    writeFileSync(join(outside, 'old'), '')
    const workload = `${change.replace('OUT', outside)}; ${correct.workload}`
    expectRun(
      { workload, check: `${lookup.replace('OUT', outside)} && ${correct.check}` },
      3,
      `changed ${outside}/`,
    )
  })

  test('is volatile by the path of an existing directory, but not by its name', () => {
    const outside = temporaryDirectory()
    const workload = `echo > ${outside}/file; ${correct.workload}`
    expectRun({ workload, volatile: basename(outside) }, 3, `changed ${outside}/`)
    expectRun({ workload, volatile: outside }, 0)
  })

  test('passes with the advised --volatile, although each run chooses other names', () => {
    const logs = `echo > $(mktemp -p ${temporaryDirectory()}); echo > $(mktemp -d -p ${temporaryDirectory()})/$$`
    const options = { workload: `${logs}; ${correct.workload}` }
    const advice = run(options).output.match(/--volatile\s+\S+/g) ?? []
    expect(advice).not.toEqual([])
    const { status, output } = run(
      options,
      advice.flatMap((option) => option.split(/\s+/)),
    )
    expect(status, output).toBe(0)
  })

  test('is harmless if it is a device, a lock, temporary or volatile', () => {
    const outside = temporaryDirectory()
    const workload = `(cd ${outside}; echo > /dev/null; : > lock; echo > tmp; rm tmp; mkdir logs; echo > logs/a)
      mkfifo pipe; ${correct.workload}`
    expectRun({ workload, check: `: > ${outside}/lock; ${correct.check}`, volatile: 'logs' }, 0)
  })

  test('is followed with --data, and the directory is restored', () => {
    const parent = temporaryDirectory()
    const data = join(parent, 'new', 'wal')
    const options = { data, setup: `ln -s ${data} wal`, check: checkLines('wal/log') }
    const create = ': > wal/tmp; mv wal/tmp wal/log; sync wal/'
    expectRun({ ...options, workload: `${create}; ${appendLines('wal/log')}` }, 0)
    expectRun({ ...options, workload: `${create}; ${appendLines('wal/log', ':')}` }, 1, 'data-')
    expect(readdirSync(parent)).toEqual([])
  })

  test('is never overwritten', () => {
    const data = temporaryDirectory()
    writeFileSync(join(data, 'precious'), 'data')
    expectRun({ data }, 2, 'expected an empty or missing directory')
    expect(readFileSync(join(data, 'precious'), 'utf8')).toBe('data')
  })
})

test.each([
  ['prints nothing', { workload: `(${correct.workload}) > /dev/null` }, 3, 'printed no acknowledgement'],
  ['only greets', { workload: 'echo; echo 1 > log', check: 'test -e log' }, 3, 'printed no acknowledgement'],
  ['acknowledges before it writes', { workload: 'echo 1; echo 1 > log; sync log' }, 1, 'checker rejected'],
  ['prints at its end', { workload: `(${correct.workload}) | sort` }, 3, 'in blocks or at the end'],
  ['has a checker that accepts anything', { check: 'true' }, 3, 'accepts the loss of all data'],
  ['has a checker that ignores its output', { check: 'test -e log' }, 3, 'accepts the loss of all data'],
])('judges a workload that %s', (_, changes, status, message) => expectRun(changes, status, message))

test('counts an acknowledgement at the end of its line, if it has one', async () => {
  const workload = 'echo 1 > log; printf a; printf "b\\nc"; echo d; printf e; printf f; sync log'
  const { points, output } = await recordProgram({ ...correct, workload, check: 'test -s log' })
  const printed = new Set(points.map(({ promises }) => output.toString('utf8', 0, promises)))
  expect([...printed]).toEqual(['', 'ab\n', 'ab\ncd\n', 'ab\ncd\ne', 'ab\ncd\nef'])
})

test('--keep saves all that the checker needs', () => {
  const [keep, data] = [temporaryDirectory(), join(temporaryDirectory(), 'wal')]
  mkdirSync(data)
  const setup = `mkdir -m 700 private; : > ${data}/log`
  const check = `[ -d private -a -e ${data}/log ] || exit 8; (${checkLines(`${data}/log`)}) || exit 7`
  const { findings } = run({ keep, data, setup, check, workload: appendLines(`${data}/log`, ':') })
  expect(findings).not.toEqual([])
  const root = join(keep, readdirSync(keep)[0] ?? '')
  expect(statSync(join(root, 'store/private')).mode & 0o777).toBe(0o700)
  expect(existsSync(join(data, 'log'))).toBe(false)
  expect(spawnSync(join(root, 'check.sh')).status).toBe(7)
  expect(spawnSync(join(root, 'check.sh')).status, 'the data directory is no longer empty').toBe(2)
})

const bind = (family: string, address: string): string =>
  inPython(`import socket; socket.socket(socket.${family}).bind(${address})`)

test.each([
  ['stays in its directory', bind('AF_UNIX', '"socket"'), true],
  ['uses a temporary file', 'file=$(mktemp); echo > $file; rm $file', true],
  ['binds any free port', bind('AF_INET', '("127.0.0.1", 0)'), true],
  ['binds a fixed port', bind('AF_INET', '("127.40.0.1", 29041)'), false],
  ['binds a fixed socket', `${bind('AF_UNIX', '"OUT/socket"')}; rm OUT/socket`, false],
  ['binds an abstract socket', bind('AF_UNIX', '"\\0OUT"'), false],
  ['writes a fixed file', 'echo > OUT/file; rm OUT/file', false],
])('knows whether a checker that %s is isolated', async (_, command, isIsolated) => {
  const check = `set -e; ${command.replaceAll('OUT', temporaryDirectory())}; ${correct.check}`
  expect((await recordProgram({ ...correct, check })).isIsolated).toBe(isIsolated)
})
