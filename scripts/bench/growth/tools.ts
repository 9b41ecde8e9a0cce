// The commands, the metrics and the simulators.
import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { pathToFileURL } from 'node:url'
import { openLog, SharedJournal } from 'holdfast'
import { runCommandLine } from 'holdfast/cli'
import { SimulatedDisk } from 'holdfast/disk'
import { FileStateMachine } from 'holdfast/kv'
import { openLmdbLog } from 'holdfast/lmdb'
import { createMetrics } from 'holdfast/metrics'
import { RaftStorage } from 'holdfast/raft'
import { simulateEngine } from 'holdfast/simulation'
import { Registry } from 'prom-client'
import { drawKeys, drawValue, fill, type Input, type Row, type Rows, times } from './row.ts'

const create = { create: true }

function fillLog(open: typeof openLmdbLog) {
  return async (input: Input) => {
    const log = open(input.directory, create)
    await fill(log, input)
    log.close()
  }
}

/** The stores on which the commands run, each with its usual size. */
const stores: Record<string, readonly [size: number, write: (input: Input) => Promise<void>]> = {
  'entries in a journal': [20_000, fillLog(openLog)],
  'entries in LMDB': [20_000, fillLog(openLmdbLog)],
  'groups in a shared journal': [
    200,
    async ({ size, directory, random }) => {
      const journal = SharedJournal.open(directory, create)
      const entries = [{ index: 1, term: 1, kind: 'command', data: drawValue(random) }] as const
      const save = { hardState: { currentTerm: 1, votedFor: 1 }, entries }
      await Promise.all(
        times(size, (at) => RaftStorage.openShared(journal, `group-${at}`, create).save(save)),
      )
      journal.close()
    },
  ],
  keys: [
    10_000,
    async (input) => {
      const store = new FileStateMachine(input.directory, create)
      await store.start()
      await store.execute(
        drawKeys(input).map((key) => ({ kind: 'put', key, value: drawValue(input.random) })),
      )
      await store.close()
    },
  ],
}

const commands = Object.entries(stores).flatMap(([name, [size, write]]) =>
  [['inspect', 'verify'], ['dump']].map((names): [string, Row] => [
    `\`${names.join('` and `')}\`: ${name}`,
    {
      size,
      async prepare(input) {
        await write(input)
        return async () => {
          for (const command of names) {
            process.argv.splice(2, Number.POSITIVE_INFINITY, command, input.directory)
            assert.equal(await runCommandLine({ name: 'holdfast', description: '', version: '0' }), 0)
          }
        }
      },
    },
  ]),
)

export const toolRows: Rows = {
  ...Object.fromEntries(commands),
  'Metrics: groups to open, scrape and close': {
    size: 500,
    prepare({ size, directory }) {
      const registry = new Registry()
      const journal = SharedJournal.open(directory, { create: true, observer: createMetrics({ registry }) })
      return async () => {
        const groups = times(size, (at) => RaftStorage.openShared(journal, `group-${at}`, create))
        await registry.metrics()
        for (const group of groups) group.close()
      }
    },
  },
  'Simulated disk: files to create, crash and delete': {
    size: 1000,
    prepare({ size, random }) {
      const disk = new SimulatedDisk({ seed: random.integer(0, 2 ** 30) })
      return () => {
        for (let at = 0; at < size; at++) {
          const file = disk.openSync(`/${at}`, 'create')
          file.writeSync(drawValue(random), 0)
          file.closeSync()
        }
        const restarted = disk.crash()
        for (const { name } of restarted.readdirSync('/')) restarted.unlinkSync(`/${name}`)
      }
    },
  },
  'Simulated disk: commits of a log before a crash': {
    size: 1000,
    prepare({ size, random }) {
      const fileSystem = new SimulatedDisk({ seed: random.integer(0, 2 ** 30) })
      const log = openLog('/log', { create: true, fileSystem })
      return async () => {
        for (let at = 0; at < size; at++) await log.write([{ kind: 'append', entries: [drawValue(random)] }])
        openLog('/log', { fileSystem: fileSystem.crash() })
      }
    },
  },
  '`simulateEngine`: seeds of the Paxos example': {
    size: 1,
    async prepare({ size, random }) {
      // The example is not compiled with the benchmarks.
      const { simulatedNode } = await import(pathToFileURL(resolve('examples/multi-paxos/simulated.ts')).href)
      return () => simulateEngine({ ...simulatedNode(3), seeds: size, seed: random.integer(0, 2 ** 30) })
    },
  },
}
