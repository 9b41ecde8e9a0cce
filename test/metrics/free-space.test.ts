/** Checks that free space is exported while a failure keeps a log closed, which is when an operator needs it. */

import { rmSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { Registry } from 'prom-client'
import { describe, expect, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { createMetrics } from '../../src/metrics/index.ts'
import { MemoryLog, openLog } from '../../src/storage/log/index.ts'
import { openLmdbLog } from '../../src/storage/log/lmdb/index.ts'
import { PaxosStorage } from '../../src/storage/paxos/index.ts'
import { RaftStorage } from '../../src/storage/raft/index.ts'
import { needs } from '../support/needs.ts'
import { temporaryDirectory } from '../support/temporary-directory.ts'
import { valueIn } from './scrape.ts'

function createFixture(perLog = true) {
  const registry = new Registry()
  const failpoints = new FailpointRegistry()
  const observer = createMetrics({ registry, perLog })
  const freeBytes = () => valueIn(registry, `filesystem_avail_bytes{log="${perLog ? 'log' : '_all'}"}`)
  return { failpoints, observer, options: { name: 'log', observer, failpoints, create: true }, freeBytes }
}

const appendOne = [{ kind: 'append', entries: [new Uint8Array(1)] }] as const

describe.each([
  ['journal', openLog],
  ['LMDB', openLmdbLog],
])('the free space of a %s log', (_name, open) => {
  test.each(['log.commit.before', 'log.commit.after'])(
    'outlasts a failure at %s and failed reopens',
    async (site) => {
      const { failpoints, options, freeBytes } = createFixture()
      const directory = temporaryDirectory()
      const log = open(directory, options)
      failpoints.arm(site, '1*return(ENOSPC)')
      expect(() => log.writeSync(appendOne)).toThrow()
      log.close()
      expect(await freeBytes()).toBeGreaterThan(0)
      failpoints.arm('log.open', '1*return(ENOSPC)')
      expect(() => open(directory, options)).toThrow()
      expect(await freeBytes()).toBeGreaterThan(0)
      open(directory, options).close()
      expect(await freeBytes()).toBeUndefined()
    },
  )

  test('is exported if the first open fails, for as long as the directory exists', async () => {
    const { failpoints, options, freeBytes } = createFixture()
    const directory = join(temporaryDirectory(), 'log')
    failpoints.arm('log.open', 'return(ENOSPC)')
    expect(() => open(directory, options)).toThrow()
    expect(await freeBytes()).toBeGreaterThan(0)
    rmSync(directory, { recursive: true })
    expect(await freeBytes()).toBeUndefined()
  })
})

test.each([RaftStorage, PaxosStorage])(
  '$name exports free space if its snapshots cannot be opened',
  async (storage) => {
    needs('POSIX symbolic links')
    const { options, freeBytes } = createFixture()
    const directory = temporaryDirectory()
    openLog(directory, options).close()
    symlinkSync('/proc/nowhere', join(directory, 'snapshots'))
    const open: (path: string, settings: typeof options) => unknown = storage.open
    expect(() => open(directory, options)).toThrow(/snapshots/)
    expect(await freeBytes()).toBeGreaterThan(0)
  },
)

test('a closed log is measured at each scrape, and a healthy log does not hide it', async () => {
  const { failpoints, observer, freeBytes } = createFixture(false)
  const disk = new SimulatedDisk({ capacityBytes: 10_000_000 })
  const log = new MemoryLog({ disk, failpoints, observer })
  failpoints.arm('log.commit.before', '1*return(ENOSPC)')
  expect(() => log.writeSync(appendOne)).toThrow()
  log.close()
  using _healthy = new MemoryLog({ name: 'other', disk: new SimulatedDisk({ capacityBytes: 1e9 }), observer })
  const before = disk.statfsSync('/log').freeBytes
  expect(await freeBytes()).toBe(before)
  disk.capacityBytes += 4096
  expect(await freeBytes()).toBe(before + 4096)
})
