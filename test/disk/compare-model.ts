/** Compares the disk model with the states that power failures leave on a real file system. */
import { posix } from 'node:path'
import { expect } from 'vitest'
import { type Source, seeded } from '../../conformance/src/core/draw.ts'
import { compareBytes } from '../../src/base/codec/index.ts'
import {
  Content,
  Directory,
  type DiskChange,
  DiskState,
  type Inode,
  type Link,
  rootInode,
  type Survivors,
  sectorBytes,
} from '../../src/disk/index.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { crashFileSystem, type FileSystemType, find, toDisk } from './real-crashes.ts'

/**
 * A system call on `path`. `value` is its position in the sequence, and the byte that a write repeats.
 * `writeback` and `commit` stand for the kernel's background work, so the model is not told about them.
 */
export interface Operation {
  readonly kind: (typeof kinds)[number] | 'mkdir'
  readonly path?: string
  readonly to?: string
  readonly offset?: number
  readonly length?: number
  readonly value?: number
}

/** Turns a choice of survivors into the nearest one that a model allows. */
export type Model = (disk: DiskState, chosen: Survivors) => Survivors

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
  'syncfs',
  'writeback',
  'commit',
] as const

/** Creates the file `a` with `length` synced bytes. */
export const synced = (length: number): Operation[] => [
  { kind: 'create', path: 'a' },
  { kind: 'write', path: 'a', length, value: 1 },
  { kind: 'fsync', path: 'a' },
]

function drawOperations(draw: Source, type: FileSystemType): Operation[] {
  const pick = <T>(items: readonly T[]): T => items[draw(items.length)] as T
  const paths = ['a', 'b', 'd/c']
  const operations: Operation[] = [{ kind: 'mkdir', path: 'd' }]
  let disk = replay(operations).at(-1)?.returned as DiskState
  while (operations.length < 16) {
    const [path, to] = [pick(paths), pick(paths)]
    const [node, replaced] = [find(disk, path), find(disk, to)]
    const kind = node === undefined ? 'create' : pick([...kinds.slice(1), 'write', 'write', 'write'] as const)
    if ((kind === 'rename' && node === replaced) || (kind === 'link' && replaced !== undefined)) continue
    // On btrfs, a file that is replaced from another directory can vanish, which the model leaves out.
    const isMove = kind === 'rename' && posix.dirname(path) !== posix.dirname(to)
    if (type === 'btrfs' && isMove && replaced !== undefined) continue
    const size = disk.contentOf(node ?? rootInode)?.size ?? 0
    const offset = pick([size, size, 0, draw(size + 1), 4096 * draw(4)])
    // On XFS, the truncated bytes of a page can return, which the model leaves out.
    const isAligned = type === 'xfs' && kind === 'truncate'
    const length = isAligned ? 4096 * draw(4) : pick([1 + draw(600), 4096, 1 + draw(10_000)])
    const operation: Operation =
      kind.startsWith('f') && draw(3) === 0
        ? { kind, path: pick(['.', 'd']) }
        : { kind, path, to, offset, length, value: operations.length }
    operations.push(kind === 'writeback' && draw(2) === 0 ? { kind, path } : operation)
    disk = perform(disk, operation).returned
  }
  return operations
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
  const write = () => disk.write(node, offset, Buffer.alloc(length, value))
  const effects: Partial<Record<Operation['kind'], () => DiskState>> = {
    mkdir: () => disk.create(from.directory, from.name, new Directory()),
    create: () => disk.create(from.directory, from.name, new Content()),
    write,
    'synced write': write,
    truncate: () => disk.truncate(node, length),
    allocate: () => disk.resize(node, Math.max(size(), offset + length)),
    punch: () =>
      offset < size() ? disk.write(node, offset, Buffer.alloc(Math.min(length, size() - offset))) : disk,
    rename: () => disk.rename(from, target, { operation: 'rename', syscall: kind, path }),
    link: () => disk.setName(target.directory, target.name, node),
    unlink: () => disk.setName(from.directory, from.name, undefined),
  }
  const running = effects[kind]?.() ?? disk
  if (!kind.includes('sync')) return { running, returned: running }
  if (kind === 'syncfs') return { running, returned: running.flush(() => true) }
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

/** Yields `chosen` with every choice among `changes`. A file may also have grown only to its size in `files`. */
function* withAnyOf(
  chosen: Survivors,
  changes: readonly DiskChange[],
  files: ReadonlyMap<Inode, Content>,
): Generator<Survivors> {
  const [change, ...rest] = changes
  if (change === undefined) return yield chosen
  const size = files.get(change.node)?.size
  for (const outcome of withAnyOf(chosen, rest, files)) {
    yield outcome
    if (outcome.has(change.number)) continue
    yield new Map(outcome).set(change.number, 'whole')
    if (change.kind === 'size' && size !== undefined && size < change.size)
      yield new Map(outcome).set(change.number, size)
  }
}

/** Adds to `chosen`, in each sector, the fewest writes that leave it as it is in `files`. */
function withWrites(disk: DiskState, chosen: Survivors, files: ReadonlyMap<Inode, Content>): Survivors {
  const [survivors, prefix] = [new Map(chosen), new Map(chosen)]
  const matched = new Set<string>()
  for (const write of disk.pending()) {
    const real = files.get(write.node)
    if (write.kind !== 'data' || real === undefined) continue
    const before = disk.afterPowerLoss(prefix).contentOf(write.node) as Content
    const first = write.offset - (write.offset % sectorBytes)
    const sectors = new Set<number>()
    for (let at = first; at < write.offset + write.bytes.length; at += sectorBytes) {
      if (compareBytes(before.read(at, sectorBytes), real.read(at, sectorBytes)) === 0)
        matched.add(`${write.node} ${at}`)
      if (!matched.has(`${write.node} ${at}`)) sectors.add((at - first) / sectorBytes)
    }
    if (sectors.size > 0) survivors.set(write.number, sectors)
    prefix.set(write.number, 'whole')
  }
  return survivors
}

/** Searches for an outcome of the model that leaves exactly the files of `real`: names, then sizes, then data. */
export function allows(model: Model, { disk, real }: Comparison): boolean {
  const pending = (kind: DiskChange['kind']) => disk.pending().filter((change) => change.kind === kind)
  const after = (chosen: Survivors) => disk.afterPowerLoss(model(disk, chosen))
  const listPaths = (state: DiskState) => Array.from(state.paths(), ({ path }) => path).join()
  for (const names of withAnyOf(new Map(), pending('name'), new Map())) {
    const named = after(names)
    if (listPaths(named) !== listPaths(real)) continue
    const files = new Map<Inode, Content>()
    for (const { path, node } of named.paths()) {
      const content = real.contentOf(find(real, path) as Inode)
      if (content !== undefined) files.set(node, content)
    }
    for (const sizes of withAnyOf(names, pending('size'), files)) {
      const sized = after(sizes)
      if ([...files].some(([node, { size }]) => sized.contentOf(node)?.size !== size)) continue
      if (after(withWrites(disk, model(disk, sizes), files)).hash() === real.hash()) return true
    }
  }
  return false
}

export const ext4Model: Model = (disk, chosen) => disk.complete(chosen, 'ext4')
export const posixModel: Model = (disk, chosen) => disk.complete(chosen, 'posix')

interface Comparison {
  /** The model's state when the power failed. */
  readonly disk: DiskState
  readonly real: DiskState
  readonly step: number
  readonly hasReturned: boolean
}

/** Returns the distinct crashes of each sequence. */
export async function crashSequences(
  type: FileSystemType,
  sequences: readonly (readonly Operation[])[],
  mountOptions?: string,
): Promise<Comparison[][]> {
  const { crashes } = await crashFileSystem(type, sequences, mountOptions)
  return sequences.map(replay).map((states, at) =>
    (crashes[at] ?? []).map(({ step, hasReturned, files }) => ({
      disk: states[step]?.[hasReturned ? 'returned' : 'running'] as DiskState,
      real: toDisk(files),
      step,
      hasReturned,
    })),
  )
}

/** Lists the files with their runs of equal bytes, such as `a=1x100,0x50`. */
export function describeFiles(disk: DiskState): string {
  return Array.from(disk.paths(), ({ path, node }) => {
    const content = disk.contentOf(node)
    if (content === undefined) return `${path}/`
    const runs =
      content
        .read(0, content.size)
        .toString('latin1')
        .match(/(.)\1*/gs) ?? []
    return `${path}=${runs.map((run) => `${run.charCodeAt(0)}x${run.length}`)}`
  }).join(' ')
}

/** Expects that the model allows every crash of `count` random sequences. Returns a summary. */
export async function compareRandomSequences(type: FileSystemType, count: number): Promise<string> {
  const { seed, numRuns } = propertyParameters(count)
  const draw = seeded(seed)
  const sequences = Array.from({ length: numRuns }, () => drawOperations(draw, type))
  const lossy = new Set<string>()
  for (const [at, crashes] of (await crashSequences(type, sequences)).entries())
    for (const crash of crashes) {
      const { disk, real, step, hasReturned } = crash
      const operations = sequences[at]?.slice(0, step + 1)
      const history = JSON.stringify({ seed, operations, hasReturned, files: describeFiles(real) })
      const isAllowed = allows(type === 'ext4' ? ext4Model : posixModel, crash)
      expect.soft(isAllowed, history).toBe(true)
      if (!isAllowed) break
      if (real.hash() !== disk.hash()) lossy.add(real.hash())
    }
  expect(lossy.size).toBeGreaterThan(0)
  return `${sequences.length} sequences left ${lossy.size} distinct states with a loss`
}
