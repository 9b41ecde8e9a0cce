/** Checks the disk model against the kernel. `real-file-systems.full.ts` has longer runs, and our own stores. */
import { expect, test } from 'vitest'
import type { DiskChange } from '../../src/disk/index.ts'
import {
  allows,
  compareRandomSequences,
  crashSequences,
  ext4Model,
  type Model,
  type Operation,
  synced,
} from './compare-model.ts'
import { canCrash, fileSystemTypes } from './real-crashes.ts'

/** Adds a rule to the ext4 model: a change that `forces` selects must survive with the outcome. */
const stricter =
  (forces: (change: DiskChange, kept: DiskChange) => boolean): Model =>
  (disk, chosen) => {
    const [pending, survivors] = [disk.pending(), new Map(ext4Model(disk, chosen))]
    for (const kept of pending.filter(({ number }) => survivors.has(number)))
      for (const change of pending)
        if (change.number < kept.number && forces(change, kept)) survivors.set(change.number, 'whole')
    return ext4Model(disk, survivors)
  }

/** Plausible rules, each with operations for which the kernel breaks it without a race. */
const falseRules: readonly { rule: string; model: Model; operations: readonly Operation[] }[] = [
  {
    rule: 'a size persists after its data',
    model: stricter(
      (change, kept) => change.kind === 'data' && kept.kind === 'size' && change.node === kept.node,
    ),
    operations: [
      ...synced(100),
      { kind: 'write', path: 'a', offset: 100, length: 100, value: 2 },
      { kind: 'commit' },
    ],
  },
  {
    rule: 'an append persists before a later name',
    model: stricter((change, kept) => change.kind === 'size' && kept.kind === 'name'),
    operations: [
      ...synced(4096),
      { kind: 'write', path: 'a', offset: 4096, length: 100, value: 2 },
      { kind: 'rename', path: 'a', to: 'b' },
      { kind: 'commit' },
    ],
  },
  {
    rule: 'an overwrite persists after an earlier truncation',
    model: stricter((change, kept) => change.kind === 'size' && kept.kind === 'data'),
    operations: [
      ...synced(4096),
      { kind: 'truncate', path: 'a', length: 8192 },
      { kind: 'write', path: 'a', length: 100, value: 2 },
      { kind: 'fdatasync', path: 'a' },
    ],
  },
  {
    rule: 'every sync commits the journal',
    model: (disk, chosen) => {
      const names = disk.pending().filter(({ origin }) => origin.operation === 'rename')
      const hasSynced = disk.changeCount > (disk.pending().at(-1)?.number ?? 0) + 1
      const committed = hasSynced ? names.map(({ number }) => [number, 'whole'] as const) : []
      return ext4Model(disk, new Map([...chosen, ...committed]))
    },
    operations: [
      ...synced(4096),
      { kind: 'rename', path: 'a', to: 'b' },
      { kind: 'write', path: 'b', length: 100, value: 2 },
      { kind: 'fdatasync', path: 'b' },
    ],
  },
]

test.for(fileSystemTypes)(
  'allows every state that %s leaves (needs permission to mount)',
  async (type, { annotate, skip }) => {
    skip(!canCrash(type))
    await annotate(await compareRandomSequences(type, type === 'ext4' ? 6 : 2))
  },
)

test.skipIf(!canCrash('ext4'))('rejects stricter models of ext4 (needs permission to mount)', async () => {
  // Repeat each sequence, because a commit by the journal's timer can hide the state.
  const rules = [...falseRules, ...falseRules]
  const crashes = await crashSequences(
    'ext4',
    rules.map(({ operations }) => operations),
  )
  const rejected = rules.filter(({ model }, at) => crashes[at]?.some((crash) => !allows(model, crash)))
  expect(new Set(rejected)).toEqual(new Set(falseRules))
  expect(crashes.flat().filter((crash) => !allows(ext4Model, crash))).toEqual([])
})
