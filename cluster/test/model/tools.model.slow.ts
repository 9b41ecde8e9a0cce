/** `verify` and `dump`, on generated nodes on a simulated disk. */

import * as fc from 'fast-check'
import { type FileSystem, HoldfastError } from 'holdfast'
import type { SimulatedDisk } from 'holdfast/disk'
import { expect, test } from 'vitest'
import { type Source, seeded } from '../../../conformance/src/core/draw.ts'
import {
  decorate,
  makeDirectoryDurable,
  Path,
  readFileSync,
  removeTree,
} from '../../../src/base/files/index.ts'
import { TimeSlice } from '../../../src/base/index.ts'
import { exitCodeForChecks, verifyStores as verifyWithoutExtension } from '../../../src/cli/check-stores.ts'
import { readItems } from '../../../src/cli/dump.ts'
import { exitCodes } from '../../../src/cli/exit-codes.ts'
import { isIntegrityError } from '../../../src/cli/stores/store.ts'
import { createFileSync } from '../../../test/support/create-file.ts'
import { modelDisk } from '../../../test/support/model-disk.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { clusterExtension } from '../../src/cli/tool-extension.ts'
import { verifyStores } from '../cli/verify-stores.ts'
import { type Action, actions, type NodeShape, nodeShape, TestedNode } from './tested-node.ts'

const seed = fc.noBias(fc.nat())
const history = fc.array(fc.constantFrom('append', ...actions), { maxLength: 20, size: 'max' })
const pick = <T>(items: readonly T[], random: Source): T => items[random(items.length)] as T
const at = (fileSystem: FileSystem, path: string): Path => new Path(path, fileSystem)

async function buildNode(
  disk: SimulatedDisk,
  root: string,
  shape: NodeShape,
  steps: readonly Action[],
  cloneOf?: TestedNode,
): Promise<TestedNode> {
  const node = await TestedNode.create(disk, root, shape, cloneOf)
  for (const action of steps) await node.act(action)
  return node
}

const start = async (disk: SimulatedDisk, root: string, shape: NodeShape) =>
  new TestedNode(disk, root, shape, false).start()
const verifyErrors = async (root: Path) => (await verifyStores(root)).flatMap(({ errors }) => errors)

/** Returns the content that `dump` has for each index, and its report of the gaps. */
async function dump(root: Path) {
  const dumped = { entries: new Map<number, string>(), report: '' }
  for await (const item of readItems(root, { extension: clusterExtension })) {
    if (isIntegrityError(item)) dumped.report += `${item.message}\n`
    else if ('index' in item) {
      const index = Number(item['index'])
      dumped.entries.set(index, `${dumped.entries.get(index) ?? ''} ${item['term']} ${item.data?.join()}`)
    }
  }
  return dumped
}

function filesIn(directory: Path): Path[] {
  return directory
    .entries()
    .flatMap(({ name, kind }) => (kind === 'file' ? [directory.join(name)] : filesIn(directory.join(name))))
}

/** A file system on which the nodes make progress whenever the tool performs I/O. */
function racingWith(nodes: readonly TestedNode[], disk: SimulatedDisk, random: Source): FileSystem {
  const spareDescriptors = pick([0, 68, Number.POSITIVE_INFINITY], random)
  return decorate<FileSystem>(disk, {
    spareDescriptorsSync: () => spareDescriptors,
    openSync(path, mode) {
      if (random(12) === 0) pick(nodes, random).actSync(pick(actions, random))
      return disk.openSync(path, mode)
    },
  })
}

/**
 * Nodes cannot apply entries during the tool's I/O, which blocks. So this records their disk after several rounds,
 * and returns a file system that moves on by one round each time the tool loads a state.
 */
async function replaying(
  nodes: readonly TestedNode[],
  disk: SimulatedDisk,
  random: Source,
): Promise<FileSystem> {
  // A purge would hide a control record that is ahead of the captured state, so some races have none.
  const round: readonly Action[] = [
    'append',
    'append',
    'append',
    'apply',
    pick(['purge', 'append'] as const, random),
  ]
  const rounds: SimulatedDisk[] = []
  while (rounds.length < 4) {
    for (const node of nodes) for (const action of round) await node.act(action)
    await disk.idle()
    rounds.push(disk.kill())
  }
  let current = rounds.shift() ?? disk
  return decorate<FileSystem>(disk, {
    statSync: (path) => current.statSync(path),
    readdirSync: (path) => current.readdirSync(path),
    openSync(path, mode) {
      const file = current.openSync(path, mode)
      return decorate(file, {
        closeSync() {
          file.closeSync()
          if (path.includes('checkpoint-')) current = rounds.shift() ?? current
        },
      })
    },
  })
}

/** Replaces the directory `to` with a copy of `from`, if that exists. */
function replaceTree(from: Path, to: Path): void {
  if (to.exists()) removeTree(to)
  if (!from.exists()) return
  to.mkdir()
  for (const { name, kind } of from.entries()) {
    if (kind === 'directory') replaceTree(from.join(name), to.join(name))
    else createFileSync(to.join(name), readFileSync(from.join(name)))
  }
}

/**
 * `otherTime` takes a store from the same node at another time, `foreign` from an unrelated node, and `clone`
 * from a node with the same store ID but another history. `flipBit` and `removeFile` corrupt it.
 */
const storeFaults = fc.record({
  snapshots: fc.noBias(
    fc.constantFrom('none', 'missing', 'otherTime', 'foreign', 'flipBit', 'flipBit', 'removeFile'),
  ),
  state: fc.noBias(
    fc.constantFrom('none', 'missing', 'otherTime', 'otherTime', 'foreign', 'clone', 'flipBit', 'removeFile'),
  ),
})

// `verify` also reads data that the node does not need in order to start. If such data is corrupt, the node
// opens and `verify` fails, but only in the corrupt store: its verdict on the log still agrees with the node.
test('verify passes exactly when the node opens, unless it finds corrupt data that the node does not need', async () => {
  const shortHistory = fc.array(fc.constantFrom('append', ...actions), { maxLength: 6, size: 'max' })
  const property = fc.property(
    seed,
    nodeShape,
    fc.tuple(shortHistory, shortHistory),
    storeFaults,
    async (seed, shape, [first, second], faults) => {
      const random = seeded(seed)
      const live = modelDisk({ seed })
      // Random steps rarely leave a log that depends on its state or snapshots.
      const prelude = pick<readonly Action[]>(
        [[], ['append', 'snapshot', 'purge'], ['append', 'append', 'append', 'apply', 'purge']],
        random,
      )
      const node = await buildNode(live, '/node', shape, [...prelude, ...first])
      await live.idle()
      const earlier = live.kill()
      for (const action of second) await node.act(action)
      await live.idle()
      const [disk, otherTime] = random(4) === 0 ? [earlier, live.kill()] : [live.kill(), earlier]

      const corrupted: string[] = []
      for (const store of shape.machine === 'keyValue'
        ? (['snapshots', 'state'] as const)
        : (['snapshots'] as const)) {
        const [fault, directory] = [faults[store], at(disk, `/node/${store}`)]
        if (fault === 'missing' && directory.exists()) removeTree(directory)
        if (fault === 'otherTime') replaceTree(at(otherTime, directory.absolute), directory)
        if (fault === 'foreign' || fault === 'clone') {
          const other = modelDisk({ seed })
          const steps = [...prelude, ...pick([first, second], random), 'snapshot'] as const
          await buildNode(other, '/node', shape, steps, fault === 'clone' ? node : undefined)
          await other.idle()
          replaceTree(at(other, directory.absolute), directory)
        }
        const files = directory.exists() ? filesIn(directory).filter((file) => file.stat()?.size) : []
        if ((fault !== 'flipBit' && fault !== 'removeFile') || files.length === 0) continue
        const victim = pick(files, random)
        if (fault === 'removeFile') victim.unlink()
        else disk.flipBit(victim.absolute, random(victim.stat()?.size ?? 0))
        corrupted.push(store)
      }

      const checks = await verifyStores(at(disk, '/node'))
      const alone = exitCodeForChecks(await verifyWithoutExtension(at(disk, '/node')))
      // The toolkit's command never passes the store of a replica, and never finds fault with an intact one.
      if (shape.machine === 'none') expect(alone).toBe(exitCodeForChecks(checks))
      else
        expect([exitCodes.inconclusive, exitCodeForChecks(checks) || exitCodes.inconclusive]).toContain(alone)
      const error = await start(disk, '/node', shape).then(
        () => undefined,
        (error) => (error instanceof HoldfastError ? error : Promise.reject(error)),
      )
      const failed = checks.filter((check) => exitCodeForChecks([check]) !== exitCodes.success)
      const report = `${error ?? 'opens'}\n${failed.flatMap(({ errors, warnings }) => [...errors, ...warnings]).join('\n')}`
      const failedStores = failed.map(({ directory }) => directory)
      if (error === undefined) expect(corrupted, report).toEqual(expect.arrayContaining(failedStores))
      // A corrupt snapshot stops the node only by leaving a gap, which is reported for the log.
      else
        expect(
          failedStores.filter((store) => store !== 'snapshots'),
          report,
        ).not.toEqual([])
    },
  )
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'verify ignores the time of a state'.
      [0, { engine: 'raft', machine: 'keyValue' }, [[], []], { snapshots: 'none', state: 'clone' }],
      // Finds 'a later control record is replayed'.
      [
        260276167,
        { engine: 'raft', machine: 'database' },
        [[], ['apply']],
        { snapshots: 'none', state: 'none' },
      ],
      // Finds 'verify counts a corrupt snapshot'.
      [
        0,
        { engine: 'raft', machine: 'database' },
        [['append', 'apply'], ['purge']],
        { snapshots: 'flipBit', state: 'none' },
      ],
      // Finds 'verify passes a node without its state'.
      [0, { engine: 'raft', machine: 'database' }, [[], []], { snapshots: 'flipBit', state: 'none' }],
    ]),
  )
})

test('verify passes on busy nodes', async ({ onTestFinished }) => {
  // Otherwise the real clock decides when the nodes' background work runs, and a history cannot be replayed.
  onTestFinished(TimeSlice.suspend())
  const groups = fc.array(fc.tuple(nodeShape, history), { minLength: 1, maxLength: 2 })
  const property = fc.property(seed, groups, fc.boolean(), async (seed, groups, hasVolumes) => {
    const disk = modelDisk({ seed })
    if (hasVolumes) makeDirectoryDurable(at(disk, '/node/lost+found'))
    disk.onCall = ({ path }) => (path.endsWith('lost+found') ? { kind: 'error', code: 'EACCES' } : undefined)
    const nodes: TestedNode[] = []
    // Random steps rarely purge behind a control record without also taking a snapshot.
    const prelude = pick<readonly Action[]>(
      [[], ['append', 'append', 'append', 'apply', 'purge']],
      seeded(seed + 1),
    )
    for (const [group, [shape, steps]] of groups.entries())
      nodes.push(await buildNode(disk, `/node/${group}`, shape, [...prelude, ...steps]))
    // Once the stores are open, the nodes try to reuse the segments that are still to be read.
    const begin = (): void => {
      for (const node of nodes)
        for (const action of ['purge', 'append', 'append', 'append', 'append'] as const) node.actSync(action)
    }
    const root = at(racingWith(nodes, disk, seeded(seed)), '/node')
    const checks = await verifyStores(root, { progress: { begin, advance() {} } })
    checks.push(...(await verifyStores(at(await replaying(nodes, disk, seeded(seed)), '/node'))))
    expect(checks.flatMap(({ errors, missing }) => missing ?? errors.map(String))).toEqual([])
  })
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'verify ignores a concurrent purge'.
      [0, [[{ engine: 'raft', machine: 'keyValue' }, []]], false],
      // Finds 'pinned segments recycled'.
      [0, [[{ engine: 'raft', machine: 'none' }, ['append', 'apply']]], false],
      // Finds 'a view opens a file that Windows is deleting'.
      [
        337,
        [[{ engine: 'raft', machine: 'none' }, ['largeValue', 'append', 'snapshot', 'largeValue']]],
        false,
      ],
    ]),
  )
})

test('dump prints every entry of a corrupt log, or names its gap', async () => {
  const corruptions = fc.constantFrom(
    'record',
    'record',
    'header',
    'badSector',
    'missingFile',
    'missingTail',
    'firstEntry',
  )
  const property = fc.property(
    seed,
    nodeShape,
    history,
    corruptions,
    async (seed, shape, steps, corruption) => {
      const disk = modelDisk({ seed })
      const random = seeded(seed)
      // The final appends span several segments, so that one segment summary remains intact.
      const node = await buildNode(disk, '/node', shape, [
        ...steps.filter((step) => step !== 'largeValue'),
        ...(corruption === 'header' ? [] : (['append', 'append', 'overwrite', 'append'] as const)),
        ...(corruption === 'firstEntry' ? (['snapshot', 'purge', 'append'] as const) : []),
      ])
      const entries = [...node.log.entries()]
      await node.close()
      await disk.idle()
      const directory = at(disk, '/node')
      const intact = await dump(directory)
      expect([...intact.entries.keys()]).toEqual(entries.map(({ index }) => index))
      const segments = directory
        .names()
        .filter((name) => name.startsWith('segment-'))
        .sort()
        .map((name) => directory.join(name))
      const used = segments.filter(
        (path) => readFileSync(path).readUInt32LE(32) === Number(path.absolute.slice(-10)),
      )
      const victim = pick(used.slice(-2), random)
      if (corruption === 'record' || corruption === 'header')
        disk.flipBit(victim.absolute, random(corruption === 'header' ? 64 : 4096))
      // After a complete purge, the commit of the first entry also holds the only record of its term.
      for (const path of corruption === 'firstEntry' ? used : []) {
        const offset = readFileSync(path).indexOf(entries[0]?.value as Uint8Array)
        if (offset >= 0) disk.flipBit(path.absolute, offset)
      }
      if (corruption === 'missingFile') victim.unlink()
      if (corruption === 'missingTail')
        for (const path of segments.slice(segments.indexOf(victim))) path.unlink()
      if (corruption === 'badSector')
        disk.onCall = ({ syscall, path }) =>
          syscall === (seed % 2 === 0 ? 'read' : 'open') && path === victim.absolute
            ? { kind: 'error', code: 'EIO' }
            : undefined

      const { entries: printed, report } = await dump(directory)
      expect(report !== '').toBe((await verifyErrors(directory)).length > 0)
      const ranges = [...report.matchAll(/entr(?:y|ies) (\d+)(?: to (\d+))? (?:is|are) lost/g)].map(
        ([, from, to = from]) => [Number(from), Number(to)] as const,
      )
      const uncertainFrom = Number(/from entry (\d+) on/.exec(report)?.[1] ?? Number.POSITIVE_INFINITY)
      for (const [index, parts] of intact.entries) {
        const found = printed.get(index)
        if (ranges.some(([from, to]) => from <= index && index <= to)) expect(found).toBeUndefined()
        // The lost commit may have replaced the one uncommitted entry before it.
        else if (index < uncertainFrom - 1 || corruption === 'header') expect(found, report).toBe(parts)
      }
    },
  )
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'salvage needs a header'.
      [1364716040, { engine: 'raft', machine: 'keyValue' }, [], 'header'],
    ]),
  )
})
