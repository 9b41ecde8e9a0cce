/** Locates the files that a bundler does not include: native addons. */
import { createRequire } from 'node:module'
import { FeatureDisabledError } from './errors.ts'

/**
 * Returns the path of a module in Holdfast's installation.
 * @throws {FeatureDisabledError} If it is missing.
 */
function resolveInstalled(specifier: string): string {
  try {
    // In a CommonJS bundle, `import.meta.url` is undefined and createRequire throws.
    return createRequire(import.meta.url).resolve(specifier)
  } catch (cause) {
    const advice =
      'If this program is a bundle, mark "holdfast" as external and install it next to the bundle. ' +
      'Otherwise, reinstall Holdfast'
    throw new FeatureDisabledError(specifier, `Cannot find "${specifier}". ${advice}`, { cause })
  }
}

/**
 * Kept, because it remembers what it has resolved. That takes 0.1 ms, and a journal needs the lock addon for each
 * segment that it opens or recycles.
 */
let load: ((specifier: string) => unknown) | undefined

/** Loads a CommonJS module. See {@link resolveInstalled}. */
export function requireInstalled(specifier: string): unknown {
  try {
    load ??= createRequire(import.meta.url)
    return load(specifier)
  } catch (error) {
    // Tell a module that is missing from one that fails to load.
    resolveInstalled(specifier)
    throw error
  }
}
