/** Remembers which machines the replicas of this process have open, and which they have changed. */
import { InvalidArgumentError } from 'holdfast'
import { applicationMachineOf } from './machine.ts'

const openMachines = new WeakSet<object>()
/** A machine in memory that is listed here no longer has the state before the first entry. */
const usedMachines = new WeakSet<object>()

/**
 * Reserves a machine for one replica, and returns the function that releases it.
 *
 * @throws {InvalidArgumentError} If another replica has it, for example another member in the same process.
 */
export function claimMachine(machine: object): () => void {
  const original = applicationMachineOf(machine)
  if (openMachines.has(original))
    throw new InvalidArgumentError(
      'machine',
      'Cannot open the machine: another replica or member has it. Create a new one',
    )
  openMachines.add(original)
  return () => void openMachines.delete(original)
}

/** Call it before the machine changes, because a call that throws may have changed it too. */
export function markMachineUsed(machine: object): void {
  usedMachines.add(applicationMachineOf(machine))
}

/** @throws {InvalidArgumentError} If a replica has changed the machine. */
export function assertMachineUnused(machine: object): void {
  if (usedMachines.has(applicationMachineOf(machine)))
    throw new InvalidArgumentError(
      'machine',
      'Cannot open a machine in memory a second time: it would apply its entries again. Create a new one',
    )
}
