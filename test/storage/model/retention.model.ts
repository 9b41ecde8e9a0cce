/**
 * A Raft node takes snapshots, purges and removes snapshots while some are corrupted and the power fails. It
 * must always be able to recover, obsolete snapshots must not accumulate, and their readers must not notice.
 */

import { text } from 'node:stream/consumers'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { flushDirectorySync, Path } from '../../../src/base/files/index.ts'
import {
  InvalidArgumentError,
  type LogId,
  PurgeRefusedError,
  SnapshotError,
} from '../../../src/base/index.ts'
import type { SimulatedDisk } from '../../../src/disk/index.ts'
import { RaftStorage } from '../../../src/storage/raft/index.ts'
import {
  listSnapshotNames,
  parseSnapshotId,
  type SnapshotReader,
} from '../../../src/storage/snapshots/index.ts'
import { createFileSync } from '../../support/create-file.ts'
import { modelDisk } from '../../support/model-disk.ts'
import { propertyParameters } from '../../support/property-parameters.ts'

const step = fc.constantFrom(
  ...(['append', 'snapshot', 'snapshot', 'receive', 'purge', 'purge'] as const),
  ...(['retain', 'retain', 'remove', 'removeAll', 'data', 'metadata'] as const),
  ...(['read', 'read', 'stopReading', 'abort'] as const),
)
const history = fc.array(fc.tuple(step, fc.nat(5)), { maxLength: 30, size: 'max' })

/** Ignores the refusals that protect the node. */
function ignoreRefusal(error: unknown): void {
  const isGone = error instanceof SnapshotError && error.kind === 'notFound'
  if (!(isGone || error instanceof InvalidArgumentError || error instanceof PurgeRefusedError)) throw error
}

test('removal spares what recovery needs, and nothing obsolete', async () => {
  const property = fc.property(fc.nat(), fc.boolean(), history, async (seed, isOnDisk, steps) => {
    const disk = modelDisk({ seed })
    const directory = new Path('/node/snapshots', disk)
    const ids = () => listSnapshotNames(directory).directories.filter(parseSnapshotId).sort()
    const indexOf = (id: string) => parseSnapshotId(id)?.index ?? 0
    let applied: LogId = { index: 0, term: 0 }
    const open = (fileSystem: SimulatedDisk, durable: () => LogId) => {
      const opened = RaftStorage.open('/node', { fileSystem, create: true, segmentBytes: 8192 })
      if (isOnDisk) opened.attachStateMachine({ durableApplied: durable })
      return opened
    }
    using storage = open(disk, () => applied)
    const { log, snapshots } = storage
    const corrupt = new Set<string>()
    const crashes: (readonly [SimulatedDisk, LogId])[] = []
    const readers = new Map<string, SnapshotReader>()
    let isLogStalled = false
    disk.onCall = ({ syscall, path }) => {
      if (syscall === 'rmdir' || (syscall === 'unlink' && readers.size > 0))
        crashes.push([disk.crash(), applied])
      return isLogStalled && !path.startsWith(directory.absolute) ? { kind: 'hang' } : undefined
    }
    const term = () => storage.hardState?.currentTerm ?? 1
    const append = async () => {
      const id = { index: log.lastIndex + 1, term: term() }
      const hardState = { currentTerm: id.term, votedFor: 'a', commit: id.index }
      await storage.save({ hardState, entries: [{ ...id, kind: 'command', data: Buffer.from('x') }] })
      applied = id
    }
    const retain = async (count: number) => {
      await snapshots.retain(count)
      const intact = ids().filter((id) => !corrupt.has(id))
      expect(intact.length).toBeLessThanOrEqual(count)
      expect(ids().filter((id) => indexOf(id) < log.purgeBoundary.index)).toEqual([])
    }

    const stopReading = async () => {
      for (const reader of readers.values()) expect(await text(reader)).toBe('state')
      readers.clear()
    }

    for (const [kind, choice] of steps) {
      const chosen = ids().at(-1 - (choice % Math.max(1, ids().length)))
      if (kind === 'append' || kind === 'snapshot') await append()
      if (kind === 'snapshot') await storage.snapshots.write(applied, Buffer.from('state'))
      if (kind === 'receive' && !isOnDisk) {
        // A leader's snapshot is compatible as soon as its term is visible, which is before it is durable.
        const id = { index: log.lastIndex + 1, term: term() + 1 }
        const snapshot = await snapshots.write(id, Buffer.from('state'))
        const hardState = { currentTerm: id.term, votedFor: 'a', commit: id.index }
        isLogStalled = true
        const both = Promise.all([storage.save({ hardState, snapshot }), retain(1)])
        await disk.idle()
        isLogStalled = false
        disk.resume()
        await both
      }
      if (kind === 'purge') {
        // The store cannot know of corruption until it has read the snapshot.
        const { info } = await snapshots.latestUsable()
        const upTo = isOnDisk ? applied : (info ?? log.purgeBoundary)
        log.purge({ index: upTo.index, term: upTo.term })
      }
      if (kind === 'retain') await retain(1 + (choice % 3))
      if (kind === 'remove' && chosen) await snapshots.remove(chosen).catch(ignoreRefusal)
      if (kind === 'removeAll')
        await Promise.all(ids().map((id) => snapshots.remove(id).catch(ignoreRefusal)))
      if (kind === 'read' && chosen && !corrupt.has(chosen) && !readers.has(chosen))
        readers.set(chosen, snapshots.open(chosen))
      if (kind === 'stopReading' || kind === 'data' || kind === 'metadata') await stopReading()
      if (kind === 'abort') await snapshots.createWriter(applied).abort()
      const hasSpare = ids().some(
        (id) => id !== chosen && !corrupt.has(id) && indexOf(id) >= log.purgeBoundary.index,
      )
      if ((kind === 'data' || kind === 'metadata') && chosen && (isOnDisk || hasSpare)) {
        corrupt.add(chosen)
        const file = directory.join(chosen, kind)
        file.unlink()
        createFileSync(file, Buffer.from('STATE'))
        flushDirectorySync(file.parent)
      }
    }

    for (const [crashed, durable] of [...crashes, [disk.crash(), applied] as const]) {
      using recovered = open(crashed, () => durable)
      await recovered.recover()
      expect(recovered.snapshots.unusable().filter(({ id }) => !corrupt.has(id))).toEqual([])
    }

    // A removal that no reader hinders also deletes what the earlier ones had to leave.
    await stopReading()
    for (let count = 0; count < 2; count++) {
      await append()
      await storage.snapshots.write(applied, Buffer.from('state'))
    }
    await retain(1)
    await disk.idle()
    expect(directory.names()).toEqual(ids())
  })
  await fc.assert(
    property,
    propertyParameters(10, [
      // Finds 'snapshots removed before the log is flushed'.
      [
        0,
        false,
        [
          ['receive', 0],
          ['receive', 0],
        ],
      ],
      // Windows refuses to rename the directory of a snapshot that is being read.
      [
        1,
        false,
        [
          ['snapshot', 0],
          ['read', 0],
          ['snapshot', 0],
          ['retain', 0],
          ['abort', 0],
        ],
      ],
      // Finds 'snapshots below the purge boundary kept'.
      [
        0,
        true,
        [
          ['snapshot', 0],
          ['append', 0],
          ['purge', 0],
          ['retain', 0],
        ],
      ],
      // Finds 'retain trusts the newest snapshot'.
      [
        0,
        false,
        [
          ['receive', 0],
          ['snapshot', 0],
          ['data', 0],
          ['retain', 0],
        ],
      ],
      // Finds 'overlapping removals rely on each other'.
      [
        0,
        false,
        [
          ['receive', 0],
          ['snapshot', 0],
          ['removeAll', 0],
        ],
      ],
      // Finds 'remove trusts the surviving snapshot'.
      [
        0,
        false,
        [
          ['receive', 0],
          ['snapshot', 0],
          ['data', 0],
          ['removeAll', 0],
        ],
      ],
    ]),
  )
})
