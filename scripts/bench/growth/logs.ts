// The plain log, and the containers of many logs.
import {
  type LogOp,
  type LogStore,
  listSharedLogs,
  openSharedLog,
  removeSharedLog,
  SharedJournal,
} from 'holdfast'
import { LmdbEnvironment, listLmdbLogs, openLmdbLogIn, removeLmdbLog } from 'holdfast/lmdb'
import { backends, drawKeys, drawValue, fill, forEach, type Input, type Rows, times } from './row.ts'

const drawMeta = (input: Input) =>
  drawKeys(input).map((key) => ({ kind: 'setMeta', key: `${key}`, value: Uint8Array.of(1) }) as const)

const singleLogs = forEach('Log', backends, (open) => ({
  'writes in flight': {
    size: 10_000,
    prepare({ size, directory, random }) {
      const log = open(directory)
      return () =>
        Promise.all(times(size, () => log.write([{ kind: 'append', entries: [drawValue(random)] }])))
    },
  },
  'entries in one write': {
    size: 50_000,
    prepare({ size, directory, random }) {
      const [log, entries] = [open(directory), times(size, () => drawValue(random))]
      return () => log.write([{ kind: 'append', entries }])
    },
  },
  'replacements in one write': {
    size: 1000,
    prepare({ size, directory, random }) {
      const log = open(directory)
      const entries = times(2, () => drawValue(random))
      return () => log.write(times(size, (from): LogOp => ({ kind: 'replaceSuffix', from, entries })))
    },
  },
  'entries to read and iterate': {
    size: 30_000,
    async prepare(input) {
      const log = open(input.directory)
      await fill(log, input)
      return () => {
        for (let from = 0; from < input.size; from += 1000) log.read(from, from + 1000)
        for (const _ of log.entries());
      }
    },
  },
  'trims of 10 entries, deferred': {
    size: 3000,
    async prepare(input) {
      const log = open(input.directory)
      await fill(log, { ...input, size: 10 * input.size })
      return async () => {
        for (let at = 1; at <= input.size; at++) log.defer([{ kind: 'trim', upTo: 10 * at }])
        await log.flush()
      }
    },
  },
  'metadata keys, deferred': {
    size: 1000,
    prepare(input) {
      const [log, ops] = [open(input.directory), drawMeta(input)]
      return async () => {
        for (const op of ops) log.defer([op])
        await log.flush()
      }
    },
  },
  'metadata keys, in flight': {
    size: 1000,
    prepare(input) {
      const [log, ops] = [open(input.directory), drawMeta(input)]
      return () => Promise.all(ops.map((op) => log.write([op])))
    },
  },
}))

interface Container {
  open(name: string): LogStore
  list(): string[]
  remove(name: string): unknown
  close(): void
}

const create = { create: true }

const containers: Record<string, (directory: string) => Container> = {
  shared(directory) {
    const journal = SharedJournal.open(directory, create)
    return {
      open: (name) => openSharedLog(journal, name, create),
      list: () => listSharedLogs(journal),
      remove: (name) => removeSharedLog(journal, name),
      close: () => journal.close(),
    }
  },
  LMDB(directory) {
    const environment = LmdbEnvironment.open(directory, create)
    return {
      open: (name) => openLmdbLogIn(environment, name, create),
      list: () => listLmdbLogs(environment),
      remove: (name) => removeLmdbLog(environment, name),
      close: () => environment.close(),
    }
  },
}

async function createLogs(container: Container, { size, random }: Input): Promise<void> {
  const logs = times(size, (at) => container.open(`log-${at}`))
  await Promise.all(logs.map((log) => log.write([{ kind: 'append', entries: [drawValue(random)] }])))
  for (const log of logs) log.close()
}

const manyLogs = forEach('Many logs', containers, (openContainer) => ({
  'logs to create and write': {
    size: 100,
    prepare(input) {
      const container = openContainer(input.directory)
      return () => createLogs(container, input)
    },
  },
  'logs to reopen': {
    size: 100,
    async prepare(input) {
      const first = openContainer(input.directory)
      await createLogs(first, input)
      first.close()
      return () => {
        const container = openContainer(input.directory)
        for (const name of container.list()) container.open(name)
      }
    },
  },
  'logs to remove': {
    size: 100,
    async prepare(input) {
      const container = openContainer(input.directory)
      await createLogs(container, input)
      return async () => {
        for (const name of input.random.shuffled(container.list())) await container.remove(name)
      }
    },
  },
}))

export const logRows: Rows = { ...singleLogs, ...manyLogs }
