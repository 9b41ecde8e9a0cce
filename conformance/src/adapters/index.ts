/** Support for third-party stores, through a JavaScript adapter or the line protocol. */
export { AdapterError } from './adapter-error.ts'
export { commandUrl } from './command.ts'
export { type Definition, defineAdapter, storageKinds } from './define-adapter.ts'
