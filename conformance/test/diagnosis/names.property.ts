/** A cause names a file as it is, and an operation whichever system call has made it. */
import * as fc from 'fast-check'
import { DiskState } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import type { Recorder } from '../../src/trace/recorder.ts'
import { escapeText } from '../../src/trace/traced-call.ts'
import { describeOutsideData } from '../../src/workload/outside-effects.ts'
import { recordScript } from '../support/scripted-trace.ts'

const describeChanges = ({ roles, replayer }: Recorder<undefined>): string[] => [
  ...new Set(replayer.disk.pending().map((change) => roles.ofChange(change))),
]

/** None is long enough to pass for a random name, or has a number. */
const name = fc
  .array(fc.constantFrom('db', 'x', ', ', ',', ' ', ' to ', '\t', '\n', '"', 'é'), {
    minLength: 1,
    maxLength: 5,
  })
  .map((parts) => `${parts.join('.')}.z`)

test('a name may contain the words and the punctuation of a cause', async () => {
  const property = fc.property(name, name, (from, to) => {
    fc.pre(from !== to)
    const [a, b] = [from, to].map(encodeURIComponent)
    expect(describeChanges(recordScript([`create ${a}`, `write ${a} 0 data`, `rename ${a} ${b}`]))).toEqual([
      `creation of ${from}`,
      `write to ${from}`,
      `rename of ${from} to ${to}`,
    ])
  })
  await fc.assert(property, propertyParameters(200))
})

const [root, file, directory, next] = ['', '/file', '/dir', '/next'].map((path) => escapeText(`/data${path}`))
const at = `AT_FDCWD<${root}>`

test('the link of a file from O_TMPFILE has the trigger that it had in 0.1.0', () => {
  const recorder = recordScript([])
  const apply = (name: string, args: string[], result: string) =>
    recorder.apply({ thread: 1, name, args, result })
  apply('mkdir', [`"${directory}"`, '0755'], '0')
  apply(
    'openat',
    [at, `"${directory}"`, 'O_RDWR|O_TMPFILE', '0600'],
    `4<${directory}${escapeText('/#1')}>(deleted)`,
  )
  const source = `"${escapeText('/proc/self/fd/4')}"`
  expect(apply('linkat', [at, source, at, `"${next}"`, 'AT_SYMLINK_FOLLOW'], '0')).toBe('next')
  expect(recorder.points.at(-1)?.marks().at(-1)).toMatchObject({ kind: 'directory', path: '.' })
})

test('a line break in a name does not start a line of a reason', () => {
  expect(describeOutsideData(['/out/a\npassed'], [])).toContain('changed /out/a\\npassed, outside')
  expect(recordScript(['create a%0Apassed']).findBlindSpot(DiskState.empty())).toMatch(/^a\\npassed changed/)
})

test.each<[string, ...string[][]]>([
  ['rmdir of dir', ['rmdir', `"${directory}"`], ['unlinkat', at, `"${directory}"`, 'AT_REMOVEDIR']],
  ['unlink of file', ['unlink', `"${file}"`], ['unlinkat', at, `"${file}"`, '0']],
  ['mkdir of next', ['mkdir', `"${next}"`, '0755'], ['mkdirat', at, `"${next}"`, '0755']],
  [
    'link of file to next',
    ['link', `"${file}"`, `"${next}"`],
    ['linkat', at, `"${file}"`, at, `"${next}"`, '0'],
  ],
  ['symlink of next', ['symlink', `"${file}"`, `"${next}"`], ['symlinkat', `"${file}"`, at, `"${next}"`]],
  [
    'rename of file to next',
    ['rename', `"${file}"`, `"${next}"`],
    ['renameat', at, `"${file}"`, at, `"${next}"`],
    ['renameat2', at, `"${file}"`, at, `"${next}"`, '0'],
  ],
  [
    'creation of next',
    ['creat', `"${next}"`, '0644'],
    ['open', `"${next}"`, 'O_RDWR|O_CREAT', '0644'],
    ['openat', at, `"${next}"`, 'O_RDWR|O_CREAT', '0644'],
  ],
])('every system call for the %s has that cause', (cause, ...calls) => {
  for (const [name = '', ...args] of calls) {
    const recorder = recordScript(['mkdir dir', 'create file', 'sync'])
    recorder.apply({ thread: 1, name, args, result: cause.startsWith('creation') ? `4<${next}>` : '0' })
    expect(describeChanges(recorder), name).toEqual([cause])
  }
})
