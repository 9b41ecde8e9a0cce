/** Runs the scenarios of `system-errors.slow.ts`, and prints their outcomes as JSON on descriptor 3. */
import * as fs from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { type FailureEvent, type LogOp, openLog, type WriteFailedError } from 'holdfast'
import { FileStateMachine, LmdbStateMachine } from 'holdfast/kv'
import { openLmdbLog } from 'holdfast/lmdb'
import { SnapshotStore } from 'holdfast/raft'

const [scenario = '', home = ''] = process.argv.slice(2)
const reported: string[] = []
const observer = {
  onFailure: ({ log, operation, reason }: FailureEvent) =>
    void reported.push(`${log} ${operation} ${reason}`),
}
const options = (name: string) => ({ name, create: true, observer })
const append = (bytes: number): LogOp[] => [{ kind: 'append', entries: [Buffer.alloc(bytes)] }]
const put = [{ kind: 'put', key: Buffer.from('key'), value: Buffer.alloc(100) }] as const

async function outcomeOf(call: () => unknown): Promise<string> {
  try {
    await call()
    return 'ok'
  } catch (error) {
    const { code, reason, inDoubt } = error as WriteFailedError
    return `${code} ${reason}${inDoubt ? ' in doubt' : ''}`
  }
}

/** strace fails a call from a certain count on, for each thread. This makes calls until it does. */
async function reachInjection(call: (descriptor: number) => unknown): Promise<void> {
  const descriptor = fs.openSync(join(home, 'scratch'), 'w')
  while ((await outcomeOf(() => call(descriptor))) === 'ok');
}

const onPool = (call: (done: (error: unknown) => void) => void) =>
  new Promise<void>((resolve, reject) => call((error) => (error ? reject(error) : resolve())))

const scenarios: Record<string, () => Promise<unknown>> = {
  /** Every store writes after `pwrite64` has begun to fail. */
  async writes() {
    const journal = (name: string) => openLog(join(home, name), { ...options(name), segmentBytes: 65_536 })
    const [allocating, blocking, asynchronous] = [
      journal('allocating'),
      journal('blocking'),
      journal('asynchronous'),
    ]
    const lmdb = openLmdbLog(join(home, 'lmdb'), options('lmdb'))
    const snapshots = SnapshotStore.open(join(home, 'snapshots'), { name: 'snapshots', observer })
    const files = new FileStateMachine(join(home, 'files'), options('files'))
    await files.start()
    await reachInjection((file) => fs.writeSync(file, Buffer.of(0), 0, 1, 0))
    await reachInjection((file) => onPool((done) => fs.write(file, Buffer.of(0), 0, 1, 0, done)))
    return {
      allocating: await outcomeOf(() => allocating.writeSync(append(200_000))),
      blocking: await outcomeOf(() => blocking.writeSync(append(1))),
      asynchronous: await outcomeOf(() => asynchronous.write(append(1))),
      lmdb: await outcomeOf(() => lmdb.writeSync(append(1))),
      snapshots: await outcomeOf(() => snapshots.write({ index: 1, term: 1 }, Buffer.from('state'))),
      files: await outcomeOf(() => files.execute(put).then(() => files.flush())),
    }
  },

  /** Commits use `O_DSYNC` or `fdatasync`, and so go on after `fsync` has begun to fail. */
  async flushes() {
    const journal = openLog(join(home, 'journal'), options('journal'))
    const lmdb = openLmdbLog(join(home, 'lmdb'), options('lmdb'))
    const state = new LmdbStateMachine(join(home, 'state'), options('state'))
    await state.start()
    await reachInjection((file) => fs.fsyncSync(file))
    await reachInjection((file) => onPool((done) => fs.fsync(file, done)))
    const outcome = await outcomeOf(() => journal.write(append(1)))
    while (reported.length === 0) await setTimeout(10)
    lmdb.close()
    await state.close()
    return outcome
  },

  /** Appends until the data file cannot grow, and then votes. */
  async growth() {
    const log = openLmdbLog(join(home, 'lmdb'), options('lmdb'))
    let outcome = 'ok'
    while (outcome === 'ok') outcome = await outcomeOf(() => log.writeSync(append(100_000)))
    return [
      outcome,
      await outcomeOf(() => log.writeSync([{ kind: 'setMeta', key: 'vote', value: Buffer.of(1) }])),
    ]
  },

  locks: async () => [
    await outcomeOf(() => openLog(join(home, 'log'), { create: true })),
    await outcomeOf(() => openLog(join(home, 'log'), { create: true, allowUnlocked: true })),
  ],

  /** Many journals write at once, under a limit that their peak exceeds. Returns the distinct outcomes. */
  async descriptors() {
    const logs = Array.from({ length: 200 }, (_, group) =>
      openLog(join(home, `${group}`), { create: true, segmentBytes: 65_536 }),
    )
    const outcomes = new Set<string>()
    const round = async () => {
      for (const outcome of await Promise.all(logs.map((log) => outcomeOf(() => log.write(append(20_000))))))
        outcomes.add(outcome)
    }
    for (let count = 0; count < 20; count++) await round()
    // The application then takes whatever is left, while they write.
    const taken: number[] = []
    const rounds = (async () => {
      for (let count = 0; count < 10; count++) await round()
    })()
    for (let count = 0; count < 20; count++) {
      while ((await outcomeOf(() => taken.push(fs.openSync(home, 'r')))) === 'ok');
      await setTimeout(20)
    }
    for (const descriptor of taken) fs.closeSync(descriptor)
    await rounds
    return { outcomes: [...outcomes].sort(), poisoned: logs.filter((log) => log.stats().isPoisoned).length }
  },
}

const result = await scenarios[scenario]?.()
fs.writeSync(3, JSON.stringify({ result, reported }))
process.exit()
