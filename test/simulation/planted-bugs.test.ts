/** Plants safety bugs in the cluster code and checks that the simulation detects each one. */
import { expect, onTestFinished } from 'vitest'
import { LogWriter } from '../../src/cluster/log-writer.ts'
import { Reads } from '../../src/cluster/reads.ts'
import { Sessions } from '../../src/cluster/sessions.ts'
import { EtcdRaftFactory } from '../../src/engines/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { generateSchedule } from '../../src/simulation/fault-schedule.ts'
import { runSchedule, type ScheduleResult } from '../../src/simulation/simulator.ts'
import { Puts } from '../cluster/test-cluster.ts'
import { engineTest } from '../engines/engine-test.ts'

/** Replaces a method with `wrap(method)` until the current test ends. */
function replace<T, K extends keyof T>(prototype: T, name: K, wrap: (method: T[K]) => T[K]): void {
  const method = prototype[name]
  prototype[name] = wrap(method)
  onTestFinished(() => {
    prototype[name] = method
  })
}

const bugs: Record<string, () => void> = {
  'messages are sent before the write is durable': () =>
    replace(
      LogWriter.prototype,
      'save',
      (save) =>
        function (this: LogWriter, changes, done) {
          process.nextTick(done)
          save.call(this, changes, () => undefined)
        },
    ),
  'the last entry is lost in a crash': () =>
    replace(
      MemoryLog.prototype,
      'crash',
      (crash) =>
        function (this: MemoryLog, options) {
          const log = crash.call(this, options)
          if (log.nextIndex > log.firstIndex)
            log.commit([{ kind: 'replaceSuffix', from: log.nextIndex - 1, entries: [] }])
          return log
        },
    ),
  'the vote is not saved': () =>
    replace(
      LogWriter.prototype,
      'save',
      (save) =>
        function (this: LogWriter, { hardState, ...changes }, done) {
          const withoutVote = hardState && { ...hardState, votedFor: undefined }
          save.call(this, { ...changes, hardState: withoutVote }, done)
        },
    ),
  'proposals are not deduplicated': () =>
    replace(
      Sessions.prototype,
      'check',
      (check) =>
        function (this: Sessions, proposal) {
          check.call(this, proposal)
          return { kind: 'new' }
        },
    ),
  'reads skip ReadIndex': () =>
    replace(
      Reads.prototype,
      'add',
      () =>
        async <T>(read: () => T) =>
          read(),
    ),
}

/** Runs a fixed sequence of seeds and returns the first failure. */
async function firstFailure(): Promise<ScheduleResult['failure']> {
  const engines = [1, 2, 3].map(() => new EtcdRaftFactory())
  const commands = (random: () => number) => ({ key: 'a', value: 'x'.repeat(random() * 200) })
  for (let seed = 1; seed < 500; seed++) {
    const { failure } = await runSchedule(generateSchedule(seed, { members: 3, commands }), {
      machine: () => new Puts(),
      engines,
    })
    if (failure !== undefined) return failure
  }
  return undefined
}

engineTest.each(Object.entries(bugs))('detects that %s', async (_, plant) => {
  plant()
  expect(await firstFailure()).toBeDefined()
})
