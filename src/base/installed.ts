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

/** Resolving a name takes 0.1 ms, and a journal needs the lock addon for each segment that it opens or recycles. */
const loaded = new Map<string, unknown>()

/** Loads a CommonJS module. See {@link resolveInstalled}. */
export function requireInstalled(specifier: string): unknown {
  if (!loaded.has(specifier)) {
    resolveInstalled(specifier)
    loaded.set(specifier, createRequire(import.meta.url)(specifier))
  }
  return loaded.get(specifier)
}
