/** Remembers which machines the appliers and replicas of this process have open, and which they have changed. */
import { InvalidArgumentError } from '../base/index.ts'

const openMachines = new WeakMap<object, string>()
/** A machine in memory that is listed here no longer has the state before the first entry. */
const usedMachines = new WeakSet<object>()

/**
 * Reserves a machine for one owner, and returns the function that releases it.
 *
 * @throws {InvalidArgumentError} If another owner has it, for example another member in the same process.
 */
export function claimMachine(machine: object, kindOfOwner: string): () => void {
  const owner = openMachines.get(machine)
  if (owner !== undefined)
    throw new InvalidArgumentError(
      'machine',
      `Cannot open the machine: another ${owner} has it. Create a new one`,
    )
  openMachines.set(machine, kindOfOwner)
  return () => void openMachines.delete(machine)
}

/** Call it before the machine changes, because a call that throws may have changed it too. */
export function markMachineUsed(machine: object): void {
  usedMachines.add(machine)
}

/** @throws {InvalidArgumentError} If an owner has changed the machine. */
export function assertMachineUnused(machine: object): void {
  if (usedMachines.has(machine))
    throw new InvalidArgumentError(
      'machine',
      'Cannot open a machine in memory a second time: it would apply its entries again. Create a new one',
    )
}
