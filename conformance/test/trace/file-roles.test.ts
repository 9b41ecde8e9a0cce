import { DiskState } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { Recorder } from '../../src/trace/recorder.ts'

const escaped = (text: string): string => Buffer.from(text).toString('hex').replaceAll(/../g, '\\x$&')
const quoted = (path: string): string => `"${escaped(`/data/${path}`)}"`

/** Records steps such as `rename a b`. `create` opens with O_CREAT, and `mkstemp` adds O_EXCL. */
function record(steps: string, origin?: Recorder<number>): Recorder<number> {
  const crash = origin?.points[0]
  const options = { root: '/data', disk: crash?.disk ?? DiskState.empty(), volatileFiles: [] }
  const recorder = new Recorder(options, () => 0, crash)
  for (const step of steps.split('; ')) {
    const [name = '', ...paths] = step.split(' ')
    const flags = { create: 'O_CREAT', mkstemp: 'O_CREAT|O_EXCL' }[name]
    const args = paths.map(quoted)
    const descriptor = `3<${escaped(`/data/${paths[0]}`)}>`
    if (flags === undefined) recorder.apply({ thread: 1, name, args, result: '0' })
    else recorder.apply({ thread: 1, name: 'open', args: [...args, flags], result: descriptor })
  }
  return recorder
}

const sitesOf = (steps: string): string[] => record(steps).points.map(({ site }) => site)

test.each([
  ['sed', 'mkstemp sed@; rename sed@ f', 'Ab3dEf', 'qwerty'],
  ['mkstemp', 'mkstemp f.@; rename f.@ f', 'x1Yf3Z', 'hunter'],
  ['a scratch file', 'mkstemp sort@; unlink sort@', 'Ab3dEf', 'qwerty'],
  ['files that stay', 'mkstemp msg.@; mkstemp msg.x1Yf3Z', 'Ab3dEf', 'qwerty'],
  ['mkdtemp', 'mkdir new@; create new@/data; rename new@ snapshot', 'Ab3dEf', 'qwerty'],
  ["Python's tempfile", 'mkstemp save@.json; rename save@.json db.json', 'a_3kx9_q', 'zzyxwvut'],
  ["Go's CreateTemp", 'mkstemp db@; rename db@ db', '4029384756', '93847561'],
  ['Math.random', 'create db.@; rename db.@ db', 'k3j2h4g9x1', 'plmoknijbuh'],
  ["git's temporary objects", 'mkstemp tmp_obj_@; link tmp_obj_@ f; unlink tmp_obj_@', 'Ab3dEf', 'qwerty'],
  ["git's objects", `mkdir @; create @/@${'0f'.repeat(18)}`, 'ab', '7c'],
  ['a UUID', 'create x_@', 'abcdefab-face-4add-beef-abcdefabcdef', '550E8400-E29B-41D4-A716-446655440000'],
  ['a process ID', 'create db.@; rename db.@ db', '812', '4194001'],
  ["PostgreSQL's segments", 'create 0000000100000000000000@', '09', '0A'],
])('sites do not depend on the names of %s', (_, steps, first, second) => {
  expect(sitesOf(steps.replaceAll('@', first))).toEqual(sitesOf(steps.replaceAll('@', second)))
})

test.each([
  ['create db; create db-wal; create db-journal; unlink db-wal; unlink db-journal', 'db-wal', 'db-wal'],
  ['create db; create db-journal; unlink db-journal', 'db-journal', 'db-journal'],
  ['mkstemp manifest; mkstemp metadata', 'metadata', 'metadata'],
  ['mkstemp manifest', 'manifest', 'manifest'],
  ['mkstemp config.lock; rename config.lock config', 'config.lock', 'config.lock'],
  ['mkstemp segment-1; mkstemp segment-2; unlink segment-1', 'segment-1', 'segment-#'],
  ['create current; rename current archive; create current', 'current', 'current'],
  ['mkdir db; create db/000003.log', 'db/000003.log', 'db/#.log'],
  ['mkstemp sedqwerty; rename sedqwerty 12.sst', 'sedqwerty', '<temporary for #.sst>'],
])('after "%s", the role of %s is %s', (steps, path, role) => {
  expect(record(steps).roles.ofPath(path)).toBe(role)
})

test('a file that a crash left behind keeps its role during recovery', () => {
  const recovery = record('unlink sedqwerty', record('mkstemp sedqwerty; rename sedqwerty f'))
  expect(recovery.points[0]?.site).toContain('recovery: unlink <temporary for f>')
})

test.each(['mkstemp sedasdfgh', 'mkstemp sedasdfgh; unlink sedasdfgh'])(
  'a file that a fault abandoned has the role that it has without the fault: %s',
  (steps) => {
    const { roles } = record(steps)
    roles.baseline = record('mkstemp sedqwerty; rename sedqwerty f').roles
    expect(roles.ofPath('sedasdfgh')).toBe('<temporary for f>')
  },
)
