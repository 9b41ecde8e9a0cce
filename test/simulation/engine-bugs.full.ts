/** Checks that `simulateEngine` finds planted bugs with its default options, and accepts the correct engines. */
import { expect, test } from 'vitest'
import { type SimulationError, simulateEngine } from '../../src/simulation/index.ts'
import { propertyParameters } from '../support/property-parameters.ts'
import { blatantBugs, editEngine, subtleBugs, timingBugs } from './engine-bugs.ts'
import { leaseRaft } from './lease-raft.ts'
import { smallPaxos } from './small-paxos.ts'
import { smallRaft } from './small-raft.ts'

const { seed: signedSeed, numRuns: seeds } = propertyParameters(10)
const first = signedSeed >>> 0

test.for(blatantBugs)('each of ten seeds finds $name', async (bug) => {
  for (let seed = first; seed < first + 10; seed++)
    await expect(bug.simulate({ seed, seeds: 1, shrink: false }), `seed ${seed}`).rejects.toThrow(
      bug.violation,
    )
})

const writtenTwice =
  /applied (\S+) twice.*(node \d) writes [^\n]*index[^\n]*\1.*\2 writes [^\n]*index[^\n]*\1/s

/** The events that give a bug away, whatever the seed. */
const causes: Record<string, RegExp> = {
  'Raft: own last index acknowledged': /sends .*'appended'.*the removal of/s,
  'Raft: longest log wins': /'request vote'.*'vote'.*becomes the leader.*At index/s,
  'Raft: truncation by a stale append': /receives .*'append'.*writes .*the removal of/s,
  'Raft: conflict acknowledged early': /the removal of .*\[not flushed\].*sends .*'appended'/s,
  'Raft: append acknowledged on a full disk': /fails to write: ENOSPC.*sends/s,
  'Raft: vote from an earlier term': /'vote'.*is already in term/,
  'Raft: repeated vote': /(receives from node \d: \{ kind: 'vote', term: \d+ \}).*\1/s,
  'Raft: leader counts itself before its flush': /violated: (node \d).*\1 writes [^\n]*\[not flushed\]/s,
  'Raft: read without a quorum': /acknowledges .* begins the read as the leader/s,
  'Raft: read before a commit in the term': /begins the read as the leader.*'confirmed'/s,
  'Raft: reused read context': /begins the read as the leader.*'confirmed'.*sent at step/s,
  // If a follower's store refuses the second entry, the explanation shows both entries.
  'Raft: index reused after a failed write of the leader':
    /is asked to propose.*fails to write: ENOSPC|writes [^\n]*index (\d+) .*receives [^\n]*entries: \[\{ index: \1,/s,
  'Paxos: longer stale tail kept in a new round':
    /could leave (node \d).*\1 writes [^\n]*as its accepted round/s,
  'Paxos: repeated accept appended again': writtenTwice,
  'Paxos: swallowed error': /fails to write.*sends/s,
  'Paxos: accept compared with the accepted round': /receives .*'accept'.*is already in ballot/,
  'Paxos: entries of an old round after a higher promise': /receives .*'accept'.*is already in ballot/,
  'Paxos: accepted round not loaded': /starts with .*sends .*'promise'/s,
  'Paxos: round and log in two writes': /as its accepted round \[/,
  'Paxos: promise for an earlier ballot': /'promise'.*is already in ballot/,
}

test.for([...subtleBugs, ...timingBugs])(
  'finds $name, names the rule and shows the cause',
  async ({ name, simulate, violation }, { annotate }) => {
    // A bug may break several rules, and the seed decides which one first.
    const failures: string[] = []
    let explanation = ''
    // The rarest bug needs about 60 seeds, so ten times as many do not miss it by chance.
    const end = first + 600
    for (let seed = first; seed < end && !violation.test(failures.join());)
      seed = await simulate({ seed, seeds: end - seed, shrink: false }).then(
        () => end,
        (error: SimulationError) => {
          failures.push(...error.message.split('\n', 1))
          explanation = error.message
          return error.seed + 1
        },
      )
    expect(failures.join('\n')).toMatch(violation)
    // The writes are missing if watching them has changed the run.
    expect(explanation).toMatch(/node \d writes/)
    expect(explanation).toMatch(causes[name] ?? 'What led to it')
    expect(explanation.split('\n').length).toBeLessThan(45)
    await annotate(`From seed ${first}: ${failures[0]}\n${explanation}`)
  },
)

// In about one failure in seven, the node that applies the command twice has only copied another node's log.
test('shows where a command was written twice, whichever node applies it', async () => {
  const bug = subtleBugs.find(({ name }) => name === 'Paxos: repeated accept appended again')
  expect.hasAssertions()
  for (let seed = first; seed < first + 40; seed++)
    await bug?.simulate({ seed, seeds: 1, shrink: false }).catch(({ message }) => {
      if (bug.violation.test(message)) expect(message).toMatch(writtenTwice)
    })
})

// About one seed in five finds it. The bound is far below that, so that no range of seeds misses it by chance.
test('several of a hundred seeds find a reused read context', async () => {
  const bug = subtleBugs.find(({ name }) => name === 'Raft: reused read context')
  let finds = 0
  for (let seed = first; seed < first + 100 && finds < 3; seed++)
    await bug?.simulate({ seed, seeds: 1, shrink: false }).catch(({ message }) => {
      expect(message).toMatch(bug.violation)
      finds++
    })
  expect(finds).toBe(3)
})

test('the delays grow with the election timeout', async () => {
  const engine = editEngine(
    'Raft with leases',
    ['electionMs = 600', 'electionMs = 4000'],
    ['leaseMs = 550', 'leaseMs = 1000'],
    // Only an answer that takes three seconds shows this bug.
    ['Math.max(peer.confirmedAt, answer.sentAt)', 'clock.now()'],
  )
  await expect(
    simulateEngine({ ...engine, seed: first, seeds: 50, shrink: false, faults: ['partition', 'slow links'] }),
  ).rejects.toThrow('Linearizable Reads violated')
})

test('the correct Raft engine passes', async () => {
  const report = await simulateEngine({ ...smallRaft(), seed: first, seeds })
  expect(report.acknowledged).toBeGreaterThan(50 * seeds)
  expect(report.reads).toBeGreaterThan(seeds)
})

test('the correct Paxos engine passes', async () => {
  const report = await simulateEngine({ ...smallPaxos(), seed: first, seeds })
  expect(report.acknowledged).toBeGreaterThan(50 * seeds)
  expect(report.reads).toBeGreaterThan(seeds)
})

test('the correct engine with leases passes', async () => {
  const report = await simulateEngine({ ...leaseRaft(), seed: first, seeds })
  expect(report.reads).toBeGreaterThan(10 * seeds)
  expect(report.snapshotClaims).toBeGreaterThan(0)
})
