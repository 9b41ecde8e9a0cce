import { FeatureDisabledError } from '../index.ts'

/** Returns the error for a store under the permission model of Node.js, which refuses fsync on every path. */
export function fsyncDisabled(cause: unknown): FeatureDisabledError {
  const message =
    'Cannot make writes durable: the permission model of Node.js disables fsync, and no --allow flag enables it. ' +
    'Run Node.js without --permission, and check NODE_OPTIONS for it'
  return new FeatureDisabledError('fsync', message, { cause })
}
