/** Support for third-party stores, through a JavaScript adapter or the line protocol. */
export { AdapterError } from './adapter-error.ts'
export type {
  AdapterRaftEntry,
  Ballot,
  Fields,
  FieldValues,
  Method,
  Methods,
  Optional,
  OptionalFields,
} from './calls.ts'
export { commandUrl } from './command.ts'
export {
  type BaseDefinition,
  type Definition,
  defineAdapter,
  storageKinds,
  type Tables,
} from './define-adapter.ts'
export type { ValueOptions } from './values.ts'
