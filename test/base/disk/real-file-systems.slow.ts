/** Checks that the ext4 model allows every state that power failures leave on a real ext4. */
import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { posix } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'
import { type Source, seeded } from '../../../conformance/src/core/draw.ts'
import { sectorBytes } from '../../../src/base/disk/disk-change.ts'
import {
  Content,
  Directory,
  type DiskChange,
  DiskState,
  type Inode,
  type Link,
  rootInode,
  type Survivors,
} from '../../../src/base/disk/index.ts'
import { propertyParameters } from '../../support/property-parameters.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { canMount } from '../../support/tmpfs.ts'

/**
 * A system call on `path`. `value` is its position in the sequence, and the byte that a write repeats.
 * `writeback` and
 * `commit` stand for the kernel's background work, so the model is not told about them.
 */
interface Operation {
  readonly kind: (typeof kinds)[number] | 'mkdir'
  readonly path?: string
  readonly to?: string
  readonly offset?: number
  readonly length?: number
  readonly value?: number
}

/** The content of each path, as runs of equal bytes. `null` is a directory. */
type Files = Readonly<Record<string, readonly (readonly [value: number, length: number])[] | null>>

/** What the kernel recovered after a power failure during, or just after, the operation at `step`. */
interface Crash {
  readonly step: number
  readonly hasReturned: boolean
  readonly files: Files
}

type Write = DiskChange & { readonly kind: 'data' }

/** Turns a choice of survivors into the nearest one that a model allows. */
type Model = (disk: DiskState, chosen: Survivors) => Survivors

const kinds = [
  'create',
  'write',
  'synced write',
  'truncate',
  'allocate',
  'punch',
  'rename',
  'link',
  'unlink',
  'fsync',
  'fdatasync',
  'writeback',
  'commit',
] as const

function drawOperations(draw: Source): Operation[] {
  const pick = <T>(items: readonly T[]): T => items[draw(items.length)] as T
  const paths = ['a', 'b', 'd/c']
  const operations: Operation[] = [{ kind: 'mkdir', path: 'd' }]
  let disk = replay(operations).at(-1)?.returned as DiskState
  while (operations.length < 16) {
    const [path, to] = [pick(paths), pick(paths)]
    const [node, replaced] = [find(disk, path), find(disk, to)]
    const kind = node === undefined ? 'create' : pick([...kinds.slice(1), 'write', 'write', 'write'] as const)
    if ((kind === 'rename' && node === replaced) || (kind === 'link' && replaced !== undefined)) continue
    const size = disk.contentOf(node ?? rootInode)?.size ?? 0
    const offset = pick([size, size, 0, draw(size + 1), 4096 * draw(4)])
    const length = pick([1 + draw(600), 4096, 1 + draw(10_000)])
    const operation: Operation =
      kind.startsWith('f') && draw(3) === 0
        ? { kind, path: pick(['.', 'd']) }
        : { kind, path, to, offset, length, value: operations.length }
    operations.push(kind === 'writeback' && draw(2) === 0 ? { kind, path } : operation)
    disk = perform(disk, operation).returned
  }
  return operations
}

function find(disk: DiskState, path: string): Inode | undefined {
  return path === '.' ? rootInode : Array.from(disk.paths()).find((entry) => entry.path === path)?.node
}

/** Returns the model's states while the operation runs, and after it has returned. */
function perform(disk: DiskState, operation: Operation): { running: DiskState; returned: DiskState } {
  const { kind, path = '.', to = '.', offset = 0, length = 0, value = 0 } = operation
  const linkOf = (inner: string): Link => ({
    directory: find(disk, posix.dirname(inner)) as Inode,
    name: posix.basename(inner),
  })
  const [from, target, node] = [linkOf(path), linkOf(to), find(disk, path) as Inode]
  const size = () => disk.contentOf(node)?.size ?? 0
  const write = () => disk.write(node, offset, Buffer.alloc(length, value), kind)
  const effects: Partial<Record<Operation['kind'], () => DiskState>> = {
    mkdir: () => disk.create(from.directory, from.name, new Directory(), kind),
    create: () => disk.create(from.directory, from.name, new Content(), kind),
    write,
    'synced write': write,
    truncate: () => disk.truncate(node, length, `${value} ${kind}`),
    allocate: () => disk.resize(node, Math.max(size(), offset + length), kind),
    punch: () =>
      offset < size()
        ? disk.write(node, offset, Buffer.alloc(Math.min(length, size() - offset)), `${value} ${kind}`)
        : disk,
    rename: () => disk.rename(from, target, kind),
    link: () => disk.setName(target.directory, target.name, node, kind),
    unlink: () => disk.setName(from.directory, from.name, undefined, kind),
  }
  const running = effects[kind]?.() ?? disk
  if (!kind.includes('sync')) return { running, returned: running }
  const first = kind === 'synced write' ? disk.changeCount : 0
  const sync = { node, isDataOnly: kind !== 'fsync', changeCount: disk.changeCount }
  return { running, returned: running.flush(({ number }) => number >= first, sync) }
}

function replay(operations: readonly Operation[]): ReturnType<typeof perform>[] {
  const states: ReturnType<typeof perform>[] = []
  for (const operation of operations)
    states.push(perform(states.at(-1)?.returned ?? DiskState.empty(), operation))
  return states
}

function toDisk(files: Files): DiskState {
  let disk = DiskState.empty()
  for (const [path, runs] of Object.entries(files).sort(([a], [b]) => (a < b ? -1 : 1))) {
    const bytes = runs && Buffer.concat(runs.map(([value, length]) => Buffer.alloc(length, value)))
    const state = bytes ? new Content(bytes.length).write(0, bytes) : new Directory()
    disk = disk.create(find(disk, posix.dirname(path)) as Inode, posix.basename(path), state, '')
  }
  return disk
}

/** Returns the sectors of a write, numbered from its first, whose range in the file satisfies `shows`. */
function sectorsOf(write: Write, shows: (offset: number, length: number) => boolean): Set<number> {
  const [first, end] = [Math.floor(write.offset / sectorBytes), write.offset + write.bytes.length]
  const sectors = new Set<number>()
  for (let sector = first; sector * sectorBytes < end; sector++) {
    const from = Math.max(write.offset, sector * sectorBytes)
    if (shows(from, Math.min(end, (sector + 1) * sectorBytes) - from)) sectors.add(sector - first)
  }
  return sectors
}

/** Returns a test for the bytes that may show where a write of zeros has survived. Values grow with time. */
const isAfter =
  ({ text }: Write) =>
  (byte: number) =>
    byte === 0 || byte > Number.parseInt(text, 10)

/** Returns the candidates for the surviving data. A write survived where its value shows. */
function dataChoices(pending: readonly DiskChange[], contents: readonly Content[]): Survivors[] {
  let choices: Survivors[] = [new Map()]
  for (const write of pending) {
    if (write.kind !== 'data') continue
    const value = write.bytes[0] as number
    // Zeros do not show which file they belong to, and can hide behind later writes.
    const candidates =
      value > 0
        ? [
            sectorsOf(write, (from, length) =>
              contents.some((file) => file.read(from, length).includes(value)),
            ),
          ]
        : contents.map((file) =>
            sectorsOf(write, (from, length) => file.read(from, length).every(isAfter(write))),
          )
    const survivals = new Map(candidates.map((sectors) => [[...sectors].join(), sectors]))
    if (value === 0) survivals.set('', new Set())
    choices = choices.flatMap((data) =>
      Array.from(survivals.values(), (sectors) =>
        sectors.size > 0 ? new Map(data).set(write.number, sectors) : data,
      ),
    )
  }
  return choices
}

/**
 * Searches for an outcome of the model that leaves exactly the files of `real`. It tries every choice of names
 * and sizes. The data needs no search, because its bytes tell which writes survived.
 */
function allows(model: Model, disk: DiskState, real: DiskState): boolean {
  const pending = disk.pending()
  const contents = Array.from(real.paths()).flatMap(({ node }) => real.contentOf(node) ?? [])
  const keyOf = (survivors: Survivors) => pending.map(({ number }) => survivors.get(number)).join()
  const outcomes = new Map([['', model(disk, new Map())]])
  for (const change of pending) {
    if (change.kind === 'data') continue
    const sizes =
      change.kind === 'size' ? contents.map(({ size }) => size).filter((size) => size < change.size) : []
    for (const outcome of [...outcomes.values()])
      for (const survival of ['whole', ...sizes] as const) {
        const next = model(disk, new Map(outcome).set(change.number, survival))
        outcomes.set(keyOf(next), next)
      }
  }
  return dataChoices(pending, contents).some((data) =>
    Array.from(outcomes.values()).some(
      (outcome) => disk.afterPowerLoss(model(disk, new Map([...data, ...outcome]))).hash() === real.hash(),
    ),
  )
}

const ext4: Model = (disk, chosen) => disk.complete(chosen, 'ext4')

/** Adds a rule to the ext4 model: a change that `forces` selects must survive with the outcome. */
const stricter =
  (forces: (change: DiskChange, kept: DiskChange) => boolean): Model =>
  (disk, chosen) => {
    const [pending, survivors] = [disk.pending(), new Map(ext4(disk, chosen))]
    for (const kept of pending.filter(({ number }) => survivors.has(number)))
      for (const change of pending)
        if (change.number < kept.number && forces(change, kept)) survivors.set(change.number, 'whole')
    return ext4(disk, survivors)
  }

const synced = (length: number): Operation[] => [
  { kind: 'create', path: 'a' },
  { kind: 'write', path: 'a', length, value: 1 },
  { kind: 'fsync', path: 'a' },
]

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
      const names = disk.pending().filter(({ text }) => text === 'rename')
      const hasSynced = disk.changeCount > (disk.pending().at(-1)?.number ?? 0) + 1
      const committed = hasSynced ? names.map(({ number }) => [number, 'whole'] as const) : []
      return ext4(disk, new Map([...chosen, ...committed]))
    },
    operations: [
      ...synced(4096),
      { kind: 'rename', path: 'a', to: 'b' },
      { kind: 'write', path: 'b', length: 100, value: 2 },
      { kind: 'fdatasync', path: 'b' },
    ],
  },
]

/** Returns the distinct crashes of each sequence, with the model's state at that point. */
function crashOnExt4(sequences: readonly (readonly Operation[])[]): (Crash & { disk: DiskState })[][] {
  const script = fileURLToPath(new URL('real-crashes.py', import.meta.url))
  const output = execFileSync('unshare', ['--mount', 'python3', script, temporaryDirectory()], {
    input: JSON.stringify(sequences),
    encoding: 'utf8',
    stdio: 'pipe',
    maxBuffer: 2 ** 28,
  })
  const lines = output.trim().split('\n')
  return sequences.map((operations, at) => {
    const states = replay(operations)
    const crashes: Crash[] = JSON.parse(lines[at] as string)
    return Array.from(new Map(crashes.map((crash) => [JSON.stringify(crash), crash])).values(), (crash) => ({
      ...crash,
      disk: states[crash.step]?.[crash.hasReturned ? 'returned' : 'running'] as DiskState,
    }))
  })
}

const canCrashExt4 = canMount() && existsSync('/dev/fuse') && existsSync('/dev/loop-control')

test.skipIf(!canCrashExt4)(
  'allows every state that ext4 leaves (needs permission to mount)',
  async ({ annotate }) => {
    const { seed, numRuns } = propertyParameters(15)
    const draw = seeded(seed)
    const sequences = Array.from({ length: numRuns }, () => drawOperations(draw))
    const [lossy, reordered] = [new Set<string>(), new Set<string>()]
    for (const [at, crashes] of crashOnExt4(sequences).entries()) {
      const operations = sequences[at] as Operation[]
      const visible = new Set(
        [DiskState.empty(), ...replay(operations).map(({ returned }) => returned)].map((disk) => disk.hash()),
      )
      for (const { disk, ...crash } of crashes) {
        const real = toDisk(crash.files)
        const history = JSON.stringify({ seed, operations: operations.slice(0, crash.step + 1), crash })
        expect.soft(allows(ext4, disk, real), history).toBe(true)
        if (real.hash() !== disk.hash()) lossy.add(real.hash())
        if (!visible.has(real.hash())) reordered.add(real.hash())
      }
    }
    await annotate(
      `${sequences.length} sequences left ${lossy.size} distinct states with a loss, ${reordered.size} of them out of order`,
    )
    expect(reordered.size).toBeGreaterThan(0)
  },
)

test.skipIf(!canCrashExt4)('rejects stricter models of ext4 (needs permission to mount)', () => {
  // Repeat each sequence, because a commit by the journal's timer can hide the state.
  const rules = [...falseRules, ...falseRules]
  const crashes = crashOnExt4(rules.map(({ operations }) => operations))
  const rejected = rules.filter(({ model }, at) =>
    crashes[at]?.some(({ disk, files }) => !allows(model, disk, toDisk(files))),
  )
  expect(new Set(rejected)).toEqual(new Set(falseRules))
  expect(crashes.flat().filter(({ disk, files }) => !allows(ext4, disk, toDisk(files)))).toEqual([])
})
