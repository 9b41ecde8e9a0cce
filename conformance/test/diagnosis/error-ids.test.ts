/**
 * Checks the part of a finding's ID that comes from an error message. The outputs are those of real runtimes.
 */
import { expect, onTestFinished, test, vi } from 'vitest'
import { formatExit } from '../../src/core/processes.ts'
import { describeSymptom } from '../../src/diagnosis/symptoms.ts'

const symptomOf = (text: string): string => describeSymptom({ rule: 'unusable', text }).slice(1, -1)

const exitSymptomOf = (stderr: string): string =>
  symptomOf(`open failed: Error: Before replying to open, the command ${formatExit('code 1', stderr)}`)

const crate = '.cargo/registry/src/index.example-1949cf8c6b5b557f/some-log-0.2.13/src/chunk.rs:87:28'
const note = 'note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace\n'
const panic = (place: string, message: string): string =>
  `\nthread 'main' (41) panicked at ${place}:\n${message}\n${note}`
const unwrap = 'called `Result::unwrap()` on an `Err` value:'
const traceback = (error: string): string =>
  `Traceback (most recent call last):\n  File "/home/ann/log.py", line 2, in <module>\n    load()\n${error}\n`

test.each<[string, string[]]>([
  [
    'panicked at chunk.rs:#:#: bad header',
    [
      panic(`/home/ann/${crate}`, 'bad header'),
      panic(`/Users/Ann O'Neil/${crate}`, 'bad header'),
      panic(`/${'long/'.repeat(80)}${crate}`, 'bad header'),
      panic('src/chunk.rs:87:28', 'bad header'),
      "thread 'worker' panicked at src/chunk.rs:87:28:\nbad header\nstack backtrace:\n   0: main\n",
      `thread 'main' panicked at 'bad header', /home/ann/${crate}\n${note}`,
      panic('src/chunk.rs:87:28', 'bad header') + panic('src/main.rs:7:9', `${unwrap} Any { .. }`),
      panic('src/chunk.rs:87:28', 'bad header') + panic('src/main.rs:7:9', `${unwrap} PoisonError { .. }`),
    ],
  ],
  [
    `panicked at chunk.rs:#:#: ${unwrap} Custom { kind: InvalidData, bytes: [#] }`,
    ['[1]', '[1, 20, 3]'].map((bytes) =>
      panic(`/home/ann/${crate}`, `${unwrap} Custom { kind: InvalidData, bytes: ${bytes} }`),
    ),
  ],
  [
    'panicked at assertion failed: `(left == right)`  left: `#`,',
    ['/home/ann', '/root'].map(
      (home) =>
        `thread 'main' panicked at 'assertion failed: \`(left == right)\`\n left: \`1\`,\n right: \`2\`', ${home}/${crate}\n`,
    ),
  ],
  [
    'panic: bad header',
    ['', ' [recovered]', ' [recovered, repanicked]'].map(
      (remark) => `panic: bad header${remark}\n\ngoroutine 1 [running]:\nmain.main()\n\t/home/ann/log.go:6\n`,
    ),
  ],
  [
    '#/#/# #:#:# wal.go:#: bad header',
    ['/home/ann/go/pkg/mod/example.com/wal@v1.2.0/', 'example.com/wal@v1.2.0/', ''].map(
      (directory) => `2024/01/02 04:29:54 ${directory}wal.go:5: bad header\n`,
    ),
  ],
  [
    '# FATAL bad header',
    ['Z', '+01:00', '-0800'].map((zone) => `2024-01-02T04:29:54.1${zone} FATAL bad header`),
  ],
  [
    'zlib.error: bad header in schema.json',
    [
      traceback('zlib.error: bad header in /home/ann/schema.json'),
      traceback('zlib.error: bad header in schema.json\nsecond line').replaceAll('\n', '\r\n'),
      traceback('zlib.error: bad header in /builds/holdfast-demo/schema.json\nsecond line'),
      traceback('\x1b[1;35mzlib.error\x1b[0m: \x1b[35mbad header in schema.json\x1b[0m'),
      `${traceback('KeyError: 1')}\nDuring handling of the above exception, another exception occurred:\n\n` +
        traceback('zlib.error: bad header in schema.json'),
    ],
  ],
  [
    'Corrupt: bad header',
    ['20.20.2', '24.1.0'].map(
      (version) =>
        `/home/ann/log.js:1\nthrow new Corrupt()\n^\n\nCorrupt: bad header\n    at log.js:1\n\nNode.js v${version}\n`,
    ),
  ],
])('every form of "%s" has one ID', (message, outputs) => {
  for (const stderr of outputs)
    expect(exitSymptomOf(stderr), stderr).toBe(`open failed: the command exited with code #: ${message}`)
})

test.each([
  '/dev/shm/holdfast-0123456789aBcDeF/store/7.log',
  '/private/var/folders/x1/T/holdfast-abcdef0123zzzzzz/store/7.log',
  "C:\\Users\\Ann O'Neil\\AppData\\Local\\Temp\\holdfast-0123456789aBcDeF\\store\\7.log",
])('names the file of the store in %s', (path) => {
  for (const name of ['HOME', 'USERPROFILE']) vi.stubEnv(name, "C:\\Users\\Ann O'Neil")
  onTestFinished(() => void vi.unstubAllEnvs())
  expect(symptomOf(`open failed: Error: ENOENT: open '${path}'`)).toBe(
    "open failed: ENOENT: open store/#.log'",
  )
})

test('the ID of invalid JSON does not depend on a line and column in the message', () => {
  const text = 'open failed: SyntaxError: Unterminated string in JSON at position 5'
  expect(symptomOf(`${text} (line 1 column 6)`)).toBe(symptomOf(text))
})
