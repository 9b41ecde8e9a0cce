/** The reference machine, which applies every command in order and never crashes or restores a snapshot. */
import { SimulatedDisk } from 'holdfast/disk'
import { formatDifference, toLeaves } from './difference.ts'
import type { History } from './history.ts'
import { type Application, emptyPosition, TestedMachine } from './tested-machine.ts'

const source = 'the reference machine'

async function withReference<T>(
  application: Application,
  use: (machine: TestedMachine) => Promise<T>,
): Promise<T> {
  const machine = new TestedMachine(application, 0, new SimulatedDisk(), () => Date.UTC(2001, 1, 3))
  await machine.inner.disk?.open({ storeId: 'reference' })
  try {
    return await use(machine)
  } finally {
    await machine.inner.disk?.close()
  }
}

/** Replays the history, and compares every recorded result and state. */
export function compareWithReference(application: Application, history: History): Promise<void> {
  return withReference(application, async (machine) => {
    // End a batch at every entry, which exposes a machine that depends on the batch boundaries.
    const positions = new Map([[0, emptyPosition], ...history.positions])
    for (const { command: _, ...position } of history.commands) positions.set(position.index, position)
    let revision = 0
    for (const [index, through] of [...positions].sort(([a], [b]) => a - b)) {
      if (index > 0)
        await machine.apply(history.commands.slice(revision, through.revision), through, (number, result) =>
          history.recordResult(number, { source, leaves: toLeaves('result', result) }),
        )
      revision = through.revision
      const states = history.states.get(index)
      if (states === undefined) continue
      const expected = await machine.state(through)
      for (const state of states) {
        const difference = formatDifference(expected, state.leaves)
        if (difference === undefined) continue
        const advice = application.observe
          ? ''
          : '. If equal states can have different snapshots, pass `observe`'
        return history.fail(
          `at revision ${revision}, the state of ${state.source} differs from that of ${source}:\n${difference}\n` +
            `Check that applying is deterministic and that the entire state is saved and restored${advice}`,
        )
      }
    }
  })
}

/** Returns whether some of `commands` succeed and yet none of them changes the visible state. */
export function isStateFrozen(application: Application, commands: readonly unknown[]): Promise<boolean> {
  return withReference(application, async (machine) => {
    const version = machine.inner.minVersion ?? 1
    const initial = await machine.state(emptyPosition)
    let hasSucceeded = false
    for (const [number, command] of commands.entries()) {
      const at = { index: number + 1, term: 1, time: number + 1, revision: number + 1, version }
      await machine.apply(
        [{ ...at, command: { number, payload: machine.codec.encode(command) } }],
        at,
        (_, result) => {
          hasSucceeded ||= !(result instanceof Error)
        },
      )
      if (formatDifference(initial, await machine.state(at)) !== undefined) return false
    }
    return hasSucceeded
  })
}
