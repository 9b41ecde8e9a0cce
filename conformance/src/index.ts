/**
 * Crash tests for storage engines. Wrap a store with {@link defineAdapter}, then run
 * `npx --no-install holdfast-conformance ./my-adapter.ts`.
 * @module holdfast/conformance
 */

export {
  AdapterError,
  type AdapterRaftEntry,
  type Ballot,
  type BaseDefinition,
  type Definition,
  defineAdapter,
  type Fields,
  type FieldValues,
  type Method,
  type Methods,
  type Optional,
  type OptionalFields,
  type Tables,
  type ValueOptions,
} from './adapters/index.ts'
export type { Adapter, Guarantees } from './core/adapter.ts'
export { type CrashTest, type CrashTestOptions, listCrashTests } from './run/crash-tests.ts'
