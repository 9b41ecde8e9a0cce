/**
 * Crash tests for storage engines. Wrap a store with {@link defineAdapter}, then run `npx
 * holdfast-conformance ./my-adapter.mjs`.
 * @module holdfast-conformance
 */

export { AdapterError, type Definition, defineAdapter } from './adapters/index.ts'
export type { Adapter } from './core/adapter.ts'
export { type CrashTest, type CrashTestOptions, crashTests } from './run/crash-tests.ts'
