/** Follows "Restore a cluster" in cluster/docs/runbook.md, with real processes that are killed under load. */

import { rmSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, onTestFinished } from 'vitest'
import { freeAddress } from '../../test/support/free-ports.ts'
import { testSeed } from '../../test/support/property-parameters.ts'
import { casesToRun } from '../../test/support/repetitions.ts'
import { temporaryDirectory } from '../../test/support/temporary-directory.ts'
import { run } from './cli/command.ts'
import { forProtocol } from './engines/engine-test.ts'
import { KeyValueProcess } from './key-value-process.ts'

/** Runs a command that must succeed without a warning, and returns its output. */
async function holdfast(...words: string[]): Promise<string> {
  const { stdout, ...outcome } = await run(words)
  expect(outcome, words.join(' ')).toEqual({ code: 0, stderr: '' })
  return stdout
}

forProtocol('raft', (protocol, test) => {
  test.each(casesToRun(['file', 'lmdb'] as const, (backend) => backend === 'lmdb'))(
    `a survivor with %s state keeps every write that it has stored (seed ${testSeed})`,
    async (backend) => {
      const scenario = fc.tuple(fc.integer({ min: 100, max: 400 }), fc.boolean())
      const scenarios = await fc.sample(scenario, { seed: testSeed, numRuns: 2 })
      const [writes, isLeader] = scenarios[backend === 'file' ? 0 : 1]
      const home = temporaryDirectory()
      const addresses = new Map<number, string>()
      for (const id of [1, 2, 3, 11, 12, 13]) addresses.set(id, await freeAddress())
      const directoryOf = (id: number): string => join(home, `${id}`)
      function startCluster(cluster: string, founders: readonly number[]) {
        const [abort, processes] = [new AbortController(), [] as KeyValueProcess[]]
        const members = Object.fromEntries(founders.map((id) => [id, `${addresses.get(id)}`]))
        const start = (id: number): KeyValueProcess => {
          const options = {
            protocol,
            backend,
            cluster,
            members,
            id,
            address: addresses.get(id),
            directory: directoryOf(id),
          }
          processes.push(new KeyValueProcess({ ...options, create: 'if-cluster-is-new' }, abort))
          return processes.at(-1) as KeyValueProcess
        }
        const kill = async (): Promise<void> => {
          abort.abort()
          await Promise.allSettled(processes.map(({ killedAt }) => killedAt))
        }
        onTestFinished(kill)
        return { start, kill }
      }

      const old = startCluster('old', [1, 2, 3])
      const [other, absent, survivor] = [old.start(1), old.start(2), old.start(3)]
      for (const member of [other, absent, survivor]) await member.until('keys')
      await (isLeader ? survivor : other).until('lead')
      // Every quorum now includes the survivor, so it has stored whatever is acknowledged.
      await absent.request('isolate', true)
      const acknowledged: string[] = []
      await Promise.allSettled(
        Array.from({ length: 16 }, async (_, client) => {
          for (let count = 0; ; count++) {
            const key = `${client}-${count}`
            const { code } = await (client % 2 === 0 ? other : survivor).request('put', { key, value: key })
            if (code === undefined && acknowledged.push(key) === writes) await old.kill()
          }
        }),
      )
      expect(acknowledged.length).toBeGreaterThanOrEqual(writes)
      for (const id of [1, 2]) rmSync(directoryOf(id), { recursive: true })

      await holdfast('inspect', directoryOf(3))
      await holdfast('restore', directoryOf(3), directoryOf(11), '--new-cluster')
      const restored = startCluster('new', [11])
      const members = [restored.start(11)]
      await members[0]?.until('keys')
      for (const id of [12, 13]) {
        members.push(restored.start(id))
        await holdfast('members', directoryOf(11), 'add', `${id}`, `${addresses.get(id)}`)
      }
      for (const member of members) {
        const keys = new Set(await member.until<string[]>('keys'))
        expect(acknowledged.filter((key) => !keys.has(key))).toEqual([])
        await holdfast('verify', member.options.directory)
      }
      const digests = await Promise.all(members.map((member) => member.until('digest')))
      expect(digests).toEqual(members.map(() => digests[0]))
    },
  )
})
