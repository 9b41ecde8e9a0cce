/** No release wrote the formats before 0.1.0. A store in one of them is refused, and stays as it is. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { expect, test } from 'vitest'
import { restoreStore } from '../../../cluster/src/cli/restore.ts'
import { FormatVersionError, openLog } from '../../../src/api/holdfast.ts'
import { openLmdbLog } from '../../../src/api/lmdb.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { encodeFrame } from '../../../src/base/codec/index.ts'
import { Path } from '../../../src/base/files/index.ts'
import { verifyStores } from '../../../src/cli/check-stores.ts'
import { openRoot } from '../../../src/storage/lmdb/native.ts'
import { fastDirectory } from '../../support/temporary-directory.ts'

const create = { create: true }

/** The lock files only describe who has the store open. */
function checksumsOf(directory: string): string[] {
  const names = readdirSync(directory).filter((name) => !name.includes('lock'))
  return names.map((name) => `${name} ${crc32(readFileSync(join(directory, name)))}`)
}

async function expectRefused(directory: string, open: () => unknown): Promise<void> {
  const before = checksumsOf(directory)
  expect(open).toThrow(FormatVersionError)
  const errors = (await verifyStores(new Path(directory))).flatMap((check) => check.errors)
  expect(errors).toEqual([expect.any(FormatVersionError)])
  expect(checksumsOf(directory)).toEqual(before)
}

test('refuses a journal of version 3, whose vote has another key, and a backup that is a copy of one', async () => {
  const directory = fastDirectory()
  {
    using log = openLog(directory, create)
    log.writeSync([{ kind: 'setMeta', key: 'raft.vote', value: new Uint8Array(9) }])
  }
  const path = join(directory, 'segment-0000000001')
  const segment = readFileSync(path)
  segment.writeUInt32LE(3, 8)
  segment.writeUInt32LE(crc32(segment.subarray(0, 60)), 60)
  writeFileSync(path, segment)
  await expectRefused(directory, () => RaftStorage.open(directory, create))
  await expect(restoreStore(new Path(directory), new Path(fastDirectory()))).rejects.toThrow(
    FormatVersionError,
  )
})

test.each([1, 2])('refuses an LMDB environment of version %i', async (version) => {
  const directory = fastDirectory()
  openLmdbLog(directory, create).close()
  const [root, key] = [openRoot(directory), Buffer.from('\0holdfast')]
  root.putSync(key, encodeFrame(key, Uint8Array.of(0, 0, 0, version)))
  void root.close()
  await expectRefused(directory, () => openLmdbLog(directory, create))
})
