/** After a bit flip, recovery must either lose at most the last write or report the corrupt file. */

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { Path } from '../../../../src/base/files/index.ts'
import { CorruptionError } from '../../../../src/base/index.ts'
import { CheckpointFiles } from '../../../../src/state/kv/file-state/checkpoint-files.ts'
import { recoverState } from '../../../../src/state/kv/file-state/recover-state.ts'
import { findJournal } from '../../../../src/storage/journal/index.ts'
import { propertyParameters } from '../../../support/property-parameters.ts'
import { fastDirectory } from '../../../support/temporary-directory.ts'
import { applyCommands, filesIn, openBackend, put, serializeState } from './fixtures.ts'

test('detects a flipped bit in any file, except in the last write', async () => {
  const directory = fastDirectory()
  const log = 'state'
  const { backend } = await openBackend(directory, { segmentBytes: 4096 })
  await applyCommands(backend, [put('a', 'before')])
  await backend.checkpoint()
  const states: string[] = []
  for (let at = 0; at < 20; at++) {
    await applyCommands(backend, [put(`key ${at}`, 'v'.repeat(400 + at))])
    await backend.flush()
    states.push(serializeState(backend))
  }
  backend.abort()
  const checkpoints = new CheckpointFiles(new Path(directory), log, undefined)
  const context = { directory: new Path(directory), log, checkpoints }
  const recover = () => recoverState(context, findJournal(context.directory, { log, kind: 'state machine' }))
  const { journal, recoveryPoint } = await recover()
  const needed = filesIn(directory).filter((name) => /^(segment|checkpoint)-/.test(name))
  expect(journal.sequence - recoveryPoint.from.sequence).toBeGreaterThan(1)
  await fc.assert(
    fc.property(fc.constantFrom(...needed), fc.nat(), fc.nat(7), async (name, where, bit) => {
      const path = join(directory, name)
      const before = readFileSync(path)
      const changed = Buffer.from(before)
      const at = where % changed.length
      changed[at] = (changed[at] as number) ^ (1 << bit)
      writeFileSync(path, changed)
      try {
        const { state } = await recover()
        expect(states.slice(-2)).toContain(serializeState(state))
      } catch (error) {
        if (!(error instanceof CorruptionError)) throw error
        expect(error.file).toBe(name)
      } finally {
        writeFileSync(path, before)
      }
    }),
    propertyParameters(100),
  )
})
