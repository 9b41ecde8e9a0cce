/** Measures the disk space of a node that compacts whenever that is due, with the default options, on real files. */
import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { expect, test } from 'vitest'
import { bytesCodec } from '../../src/api/holdfast.ts'
import { RaftStorage } from '../../src/api/raft.ts'
import { Applier } from '../../src/api/state-machine.ts'
import { casesToRun } from '../support/repetitions.ts'
import { fastDirectory } from '../support/temporary-directory.ts'

const mib = 2 ** 20

/** The log removes and renames files in the background. */
const sizeOf = (directory: string): number =>
  readdirSync(directory, { recursive: true, encoding: 'utf8' }).reduce(
    (sum, path) => sum + (lstatSync(join(directory, path), { throwIfNoEntry: false })?.size ?? 0),
    0,
  )

const loads = [
  { stateMib: 32, commandBytes: 4096, perSave: 16 },
  { stateMib: 1, commandBytes: 4096, perSave: 16 },
  { stateMib: 128, commandBytes: 4096, perSave: 16 },
  { stateMib: 32, commandBytes: 100, perSave: 100 },
  { stateMib: 8, commandBytes: 100, perSave: 1 },
]

test.for(casesToRun(loads, (load) => loads.indexOf(load) > 1))(
  'a state of $stateMib MiB, with saves of $perSave commands of $commandBytes bytes, stays within the documented space',
  async ({ stateMib, commandBytes, perSave }, { annotate }) => {
    const directory = fastDirectory()
    const storage = RaftStorage.open(directory, { create: true })
    const state = new Uint8Array(stateMib * mib)
    const opened = await Applier.open(storage, {
      codec: bytesCodec,
      applyBatch: (commands) => commands.map(() => undefined),
      snapshot: () => ({ data: state }),
      restore: async (data) => void (await buffer(data)),
    })
    await using applier = opened.applier
    const { data } = applier.encode(new Uint8Array(commandBytes))
    let peakBytes = 0
    for (let compactions = 0; compactions < 6;) {
      const from = storage.log.lastIndex + 1
      const entries = Array.from({ length: perSave }, (_, at) => ({
        index: from + at,
        term: 1,
        kind: 'command' as const,
        data,
      }))
      storage.saveSync({ hardState: { currentTerm: 1, votedFor: 1 }, entries })
      await applier.apply(storage.log.lastLogId)
      if (!applier.isCompactionDue()) continue
      peakBytes = Math.max(peakBytes, sizeOf(directory))
      await applier.compact()
      peakBytes = Math.max(peakBytes, sizeOf(directory))
      compactions += 1
    }
    await annotate(`${(peakBytes / mib).toFixed(1)} MiB at the peak`)
    expect(peakBytes / mib).toBeLessThanOrEqual(2 * stateMib + 2 * Math.max(stateMib, 4) + 16)
  },
)
