/** Bugs that would lose data, planted into the code that is simulated: a simulation has to find each of them. */
import { expect, onTestFinished } from 'vitest'
import { Reads } from '../../src/cluster/reads.ts'
import { Saver } from '../../src/cluster/saver.ts'
import { Sessions } from '../../src/cluster/sessions.ts'
import { EtcdRaftStarter } from '../../src/engines/index.ts'
import { MemoryLog } from '../../src/log/index.ts'
import { type Play, play } from '../../src/simulation/play.ts'
import { tellStory } from '../../src/simulation/story.ts'
import { Puts } from '../cluster/test-cluster.ts'
import { engineTest } from '../engines/engine-test.ts'

/** Puts what `make` makes of a method in its place, until the test ends. */
function replace<T, K extends keyof T>(prototype: T, name: K, make: (method: T[K]) => T[K]): void {
  const method = prototype[name]
  prototype[name] = make(method)
  onTestFinished(() => {
    prototype[name] = method
  })
}

const bugs: Record<string, () => void> = {
  'messages leave before their save is durable': () =>
    replace(
      Saver.prototype,
      'save',
      (save) =>
        function (this: Saver, changes, done) {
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
      Saver.prototype,
      'save',
      (save) =>
        function (this: Saver, { hardState, ...changes }, done) {
          const forgotten = hardState && { ...hardState, votedFor: undefined }
          save.call(this, { ...changes, hardState: forgotten }, done)
        },
    ),
  'a proposal is applied as often as it is in the log': () =>
    replace(
      Sessions.prototype,
      'judge',
      (judge) =>
        function (this: Sessions, proposal) {
          judge.call(this, proposal)
          return { kind: 'new' }
        },
    ),
  'a read does not ask for a read index': () =>
    replace(
      Reads.prototype,
      'add',
      () =>
        async <T>(read: () => T) =>
          read(),
    ),
}

/** Plays one story after the other, always the same ones, until one fails. */
async function firstFailure(): Promise<Play['failure']> {
  const engines = [1, 2, 3].map(() => new EtcdRaftStarter())
  const commands = (random: () => number) => ({ key: 'a', value: 'x'.repeat(random() * 200) })
  for (let seed = 1; seed < 500; seed++) {
    const { failure } = await play(tellStory(seed, { members: 3, commands }), {
      machine: () => new Puts(),
      engines,
    })
    if (failure !== undefined) return failure
  }
  return undefined
}

engineTest.each(Object.entries(bugs))('it is found that %s', async (_, plant) => {
  plant()
  expect(await firstFailure()).toBeDefined()
})
