/** Loads the lock addon on first use, so that Holdfast can be imported on hosts without a binary for it. */
import { FeatureDisabledError, hasCode, requireInstalled } from '../index.ts'
import { fsyncDisabled } from './permission-model.ts'

/** The part of `fs-native-extensions` in use. The package has no type declarations. */
interface NativeLocks {
  tryLock(descriptor: number, offset: number, length: number, options: { shared: boolean }): boolean
}

/** The addon behind {@link NativeLocks}. It throws `EAGAIN` if the lock is held. */
interface LockAddon {
  tryLock(descriptor: number, offset: number, length: number, isExclusive: boolean): void
}

const name = 'fs-native-extensions'

/** @throws {FeatureDisabledError} If the package is missing or has no binary that this host can load. */
export function loadLocks(): NativeLocks {
  // Deno loads the addon, but lacks libuv functions that it calls, so the first lock would end the process.
  // Deno's own file lock is no substitute: on Linux, `flock` does not exclude the `fcntl` lock of a Node owner.
  if ('deno' in process.versions)
    throw new FeatureDisabledError(
      'owner lock',
      `Cannot lock the directory: "${name}" does not work on Deno. Run the program with Node.js`,
    )
  try {
    return requireInstalled(name) as NativeLocks
  } catch (cause) {
    if (cause instanceof FeatureDisabledError) throw cause
    return loadAddonDirectly()
  }
}

/**
 * On Alpine Linux, the package looks for a musl binary that it does not ship. Its glibc binary calls only
 * functions that musl provides with the same ABI, and musl's loader accepts it.
 */
function loadAddonDirectly(): NativeLocks {
  const host = `${process.platform}-${process.arch}`
  let addon: LockAddon
  try {
    addon = requireInstalled(`${name}/prebuilds/${host}/${name}.node`) as LockAddon
  } catch (error) {
    const cause = error instanceof FeatureDisabledError ? error.cause : error
    // The permission model refuses addons too. Allowing them would only lead to the next refusal.
    if (process.permission !== undefined) throw fsyncDisabled(cause)
    throw locksUnavailable(`"${name}" has no binary that loads on ${host}`, cause)
  }
  return {
    tryLock(descriptor, offset, length, { shared }) {
      try {
        addon.tryLock(descriptor, offset, length, !shared)
        return true
      } catch (error) {
        if (hasCode(error, 'EAGAIN')) return false
        throw error
      }
    },
  }
}

export function locksUnavailable(reason: string, cause: unknown): FeatureDisabledError {
  const advice =
    'Move the store to a host and file system with locks. A program that ensures a single owner by other ' +
    'means can instead pass `allowUnlocked: true`'
  return new FeatureDisabledError('owner lock', `Cannot lock the directory: ${reason}. ${advice}`, { cause })
}
