/** Lists every outcome of short traces. `test/disk` checks that the kernel produces no others. */
import { type DiskState, type FileSystemModel, numberOutcomes } from 'holdfast/internal/disk'
import { expect, test } from 'vitest'
import { formatReplayCommand, parseOptions } from '../../src/run/options.ts'
import { recordScript } from '../support/scripted-trace.ts'

/** Lists the files as `name=content`, with a dot for each zero. */
const describeFiles = (disk: DiskState): string =>
  Array.from(disk.paths(), ({ path, node }) => {
    const content = disk.contentOf(node)?.read(0, 10).toString().replaceAll('\0', '.')
    return content === undefined ? `${path}/` : `${path}=${content}`
  }).join(' ')

function outcomesOf(script: string, model: FileSystemModel): Set<string> {
  const { disk } = recordScript(script.split(', ')).replayer
  const { count, at } = numberOutcomes(disk.pending())
  const outcomes = new Set<string>()
  for (let index = 0; index < count; index++) {
    const survivors = disk.complete(at(index), model)
    expect(disk.complete(survivors, model)).toEqual(survivors)
    outcomes.add(describeFiles(disk.afterPowerLoss(survivors)))
  }
  return outcomes
}

const old = 'create a, write a 0 old, sync'

test.each([
  {
    rule: 'names persist in order',
    script: 'create a, create b',
    ext4: ['', 'a=', 'a= b='],
    posixOnly: ['b='],
  },
  {
    rule: 'a sync of a new file commits its creation and earlier names, but no later ones',
    script: 'create a, create b, create c, fdatasync b',
    ext4: ['a= b=', 'a= b= c='],
    posixOnly: ['', 'a=', 'b=', 'c=', 'a= c=', 'b= c='],
  },
  {
    rule: 'a sync of a directory commits earlier changes to others',
    script: 'mkdir d, sync, create d/a, create b, fsync .',
    ext4: ['b= d/ d/a='],
    posixOnly: ['b= d/'],
  },
  {
    rule: 'a synced append commits earlier names',
    script: `${old}, create b, synced-write a 3 x`,
    ext4: ['a=oldx b='],
    posixOnly: ['a=oldx'],
  },
  {
    rule: 'a synced write commits an earlier truncation',
    script: `${old}, ftruncate a 5, synced-write a 0 new`,
    ext4: ['a=new..'],
    posixOnly: ['a=new'],
  },
  {
    rule: 'fsync commits the rename of its file',
    script: `${old}, rename a b, fsync b`,
    ext4: ['b=old'],
    posixOnly: ['a=old'],
  },
  {
    rule: 'fdatasync of an overwrite commits nothing',
    script: `${old}, rename a b, write b 0 new, fdatasync b`,
    ext4: ['a=new', 'b=new'],
    posixOnly: [],
  },
  {
    rule: 'fsync of a clean file commits nothing',
    script: `${old}, create b, fsync a`,
    ext4: ['a=old', 'a=old b='],
    posixOnly: [],
  },
  {
    rule: 'a truncation is ordered with names',
    script: `${old}, ftruncate a 0, create b`,
    ext4: ['a=old', 'a=', 'a= b='],
    posixOnly: ['a=old b='],
  },
  {
    rule: 'a truncation can zero the tail without shrinking the file',
    script: `${old}, ftruncate a 1`,
    ext4: ['a=old', 'a=o..', 'a=o'],
    posixOnly: [],
  },
  {
    rule: 'an overwrite can persist without an earlier growth',
    script: `${old}, ftruncate a 5, write a 0 new`,
    ext4: ['a=old', 'a=new', 'a=old..', 'a=new..'],
    posixOnly: [],
  },
  {
    rule: 'a rename can persist without the size or the data of its file',
    script: `${old}, create b, write b 0 new, rename b a, fsync .`,
    ext4: ['a=', 'a=...', 'a=new'],
    posixOnly: [],
  },
  {
    rule: 'an append persists after earlier names',
    script: `${old}, create b, write a 3 x`,
    ext4: ['a=old', 'a=old b=', 'a=old. b=', 'a=oldx b='],
    posixOnly: ['a=old.', 'a=oldx'],
  },
  {
    rule: 'a truncation discards the data of a delayed append',
    script: 'create a, sync, write a 0 xx, ftruncate a 0, write a 2 y, create b, fsync .',
    ext4: ['a= b=', 'a=... b=', 'a=..y b='],
    posixOnly: ['a=.. b=', 'a=xx b=', 'a=xx. b='],
  },
  {
    rule: 'writes to one sector persist in order',
    script: `${old}, write a 2 x, write a 0 y`,
    ext4: ['a=old', 'a=olx', 'a=ylx'],
    posixOnly: [],
  },
  {
    rule: 'a synced write persists the earlier writes to its sector',
    script: `${old}, write a 2 x, synced-write a 0 y`,
    ext4: ['a=ylx'],
    posixOnly: [],
  },
  {
    rule: 'a sector that is written after a truncation has no truncated bytes',
    script: `${old}, ftruncate a 0, write a 0 x`,
    ext4: ['a=old', 'a=x..', 'a=', 'a=.', 'a=x'],
    posixOnly: ['a=o'],
  },
  {
    rule: 'a move between directories can leave both names, but never none',
    script: `mkdir d, ${old}, rename a d/a`,
    ext4: ['a=old d/', 'd/ d/a=old'],
    posixOnly: ['a=old d/ d/a=old'],
  },
  {
    rule: 'a sync of the new directory can leave the old name',
    script: `mkdir d, ${old}, rename a d/a, fsync d`,
    ext4: ['d/ d/a=old'],
    posixOnly: ['a=old d/ d/a=old'],
  },
  {
    rule: 'a sync of the old directory completes a move',
    script: `mkdir d, ${old}, rename a d/a, fsync .`,
    ext4: ['d/ d/a=old'],
    posixOnly: [],
  },
  {
    rule: 'a directory never has two names',
    script: 'mkdir d, mkdir e, sync, rename e d/e',
    ext4: ['d/ e/', 'd/ d/e/'],
    posixOnly: [],
  },
])('$rule', ({ script, ext4, posixOnly }) => {
  expect(outcomesOf(script, 'ext4')).toEqual(new Set(ext4))
  expect(outcomesOf(script, 'posix')).toEqual(new Set([...ext4, ...posixOnly]))
})

test.each([
  ['create a, write a 0 x, unlink a', 4],
  ['create a, write a 0 x, unlink a, fsync .', 0],
  ['create a, write a 0 x, rename a b, fsync .', 2],
  ['mkdir d, create d/a, write d/a 0 x, unlink d/a, rmdir d, fsync .', 0],
  ['mkdir d, create d/a, write d/a 0 x, rename d/a b, rmdir d, fsync .', 2],
])('counts only changes that a crash can show as pending: %s', (script, count) => {
  expect(recordScript(script.split(', ')).replayer.disk.pending()).toHaveLength(count)
})

test('validates --filesystem, and keeps it in the replay command', () => {
  expect(() => parseOptions(['--filesystem', 'xfs'])).toThrow('"xfs": expected posix or ext4')
  expect(formatReplayCommand(parseOptions(['--filesystem', 'ext4']), 'token')).toContain('--filesystem ext4')
})
