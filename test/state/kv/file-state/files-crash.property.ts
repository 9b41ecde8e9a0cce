/** Simulates SIGKILL by copying the files at each failpoint, and checks that every copy recovers. */
import { copyFileSync, mkdirSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { builtInSites } from '../../../../failpoints/index.ts'
import type { Command } from '../../../../src/state/kv/commands/command.ts'
import type { FilesBackend } from '../../../../src/state/kv/file-state/files-backend.ts'
import { propertyParameters } from '../../../support/property-parameters.ts'
import { fastDirectory, removeDirectory } from '../../../support/temporary-directory.ts'
import { applyCommands, bytes, openBackend, put, serializeState } from './fixtures.ts'

const fileStateSites = builtInSites.filter(({ name }) => name.startsWith('state.files.'))

type Step =
  | { readonly kind: 'apply'; readonly commands: readonly Command[] }
  | { readonly kind: 'sync' }
  /** Writes a checkpoint while applying a batch. */
  | { readonly kind: 'checkpoint' }
  /** Replaces the entire state, like a snapshot install. */
  | { readonly kind: 'replace' }
  | { readonly kind: 'reopen' }

interface Copy {
  readonly site: string
  readonly directory: string
  /** Number of states known to be durable when the copy was taken. */
  readonly durable: number
}

/** Runs a history. Returns each intermediate state and the copies taken at failpoints. */
async function run(home: string, steps: readonly Step[]): Promise<{ states: string[]; copies: Copy[] }> {
  const directory = join(home, 'state')
  const states: string[] = []
  const copies: Copy[] = []
  let { backend, failpoints } = await openBackend(directory, { segmentBytes: 4096 })
  let durable = 0
  const recordState = (): void => void states.push(serializeState(backend))
  const markDurable = async (done: void | Promise<void>): Promise<void> => {
    const count = states.length
    await done
    durable = Math.max(durable, count)
  }
  const watch = (): void => {
    for (const { name } of fileStateSites)
      failpoints.arm(name, () => {
        copies.push({
          site: name,
          directory: copyDirectory(directory, join(home, `${copies.length}`)),
          durable,
        })
      })
  }
  recordState()
  watch()
  for (const step of steps) {
    if (step.kind === 'apply') {
      await applyCommands(backend, step.commands)
      recordState()
    } else if (step.kind === 'sync') await markDurable(backend.flush())
    else if (step.kind === 'checkpoint') {
      const checkpoint = markDurable(backend.checkpoint())
      await applyCommands(backend, [put('meanwhile', 'v'.repeat(2000))])
      recordState()
      await checkpoint
    } else if (step.kind === 'replace') {
      await replace(backend)
      recordState()
      await markDurable(undefined)
    } else {
      await backend.close()
      ;({ backend, failpoints } = await openBackend(directory, { segmentBytes: 4096 }))
      expect(serializeState(backend)).toBe(states.at(-1))
      await markDurable(undefined)
      watch()
    }
  }
  backend.abort()
  return { states, copies }
}

async function replace(backend: FilesBackend): Promise<void> {
  const { index } = backend.applied
  const builder = backend.build()
  await builder.add([
    { key: bytes('n'), value: bytes('new'), createRevision: 1, modRevision: index, expireAt: undefined },
  ])
  await builder.finish({
    index: index + 5,
    term: 1,
    time: 1,
    revision: index,
    rollingChecksum: 7,
    quotaBytes: 0,
  })
  await builder.publish()
}

function copyDirectory(from: string, to: string): string {
  mkdirSync(to)
  for (const name of readdirSync(from)) {
    try {
      copyFileSync(join(from, name), join(to, name))
    } catch (error) {
      // A background task may have removed the file concurrently.
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error
    }
  }
  return to
}

/** Checks recovery at every crash point of a history. Returns the failpoints that were hit. */
async function check(steps: readonly Step[]): Promise<Set<string>> {
  const home = fastDirectory()
  try {
    const { states, copies } = await run(home, steps)
    for (const { site, directory, durable } of copies) {
      const { backend } = await openBackend(directory, { create: false })
      expect(states.lastIndexOf(serializeState(backend)) + 1, `killed at ${site}`).toBeGreaterThanOrEqual(
        Math.max(durable, 1),
      )
      await applyCommands(backend, [put('after', 'it')])
      await backend.flush()
      const after = serializeState(backend)
      backend.abort()
      const again = await openBackend(directory, { create: false })
      expect(serializeState(again.backend), `killed at ${site}, and again after recovery`).toBe(after)
      again.backend.abort()
    }
    return new Set(copies.map(({ site }) => site))
  } finally {
    removeDirectory(home)
  }
}

test('recovers the last synced state or a later one after a kill at each failpoint', async () => {
  const large: Step = { kind: 'apply', commands: [put('large', 'v'.repeat(3000))] }
  const visited = await check([
    large,
    { kind: 'sync' },
    large,
    { kind: 'checkpoint' },
    large,
    { kind: 'replace' },
    { kind: 'reopen' },
    ...Array<Step>(6).fill(large),
    { kind: 'checkpoint' },
  ])
  // The history must cover every failpoint.
  expect([...visited].sort()).toEqual(fileStateSites.map(({ name }) => name).sort())
})

const key = fc.constantFrom('a', 'b', 'c')
const command: fc.Arbitrary<Command> = fc.oneof(
  fc
    .tuple(key, fc.nat(1500), fc.option(fc.integer({ min: 1, max: 5 }), { nil: undefined }))
    .map(([name, length, ttl]) => put(name, 'v'.repeat(length), ttl)),
  key.map((name): Command => ({ kind: 'delete', key: bytes(name) })),
  key.map((name): Command => ({ kind: 'touch', key: bytes(name), ttlMs: 3 })),
  fc.constant<Command>({ kind: 'noop' }),
)
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 6,
    arbitrary: fc
      .array(command, { minLength: 1, maxLength: 4 })
      .map((commands): Step => ({ kind: 'apply', commands })),
  },
  ...(['sync', 'checkpoint', 'replace', 'reopen'] as const).map((kind) => fc.constant<Step>({ kind })),
)

test('recovers the last synced state or a later one in random histories', async () => {
  const histories = fc.array(step, { minLength: 1, maxLength: 20 })
  await fc.assert(
    fc.property(histories, async (steps) => void (await check(steps))),
    propertyParameters(5),
  )
})
