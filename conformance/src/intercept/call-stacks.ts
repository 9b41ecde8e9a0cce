/** Remembers where a store has called a function of `node:fs`, whose system calls may run much later. */
import { AsyncLocalStorage } from 'node:async_hooks'

const maxLines = 40

let stacks: AsyncLocalStorage<readonly string[]> | undefined

/** Must run before a store is loaded, because Node.js reads a source map when it loads a module. */
export function takeStacks(): void {
  stacks = new AsyncLocalStorage()
  process.setSourceMapsEnabled(true)
}

/** Calls `body`, and attributes the system calls that it starts to the current stack. */
export function withCallStack<T>(body: () => T): T {
  if (stacks === undefined) return body()
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = maxLines
  const { stack } = new Error()
  Error.stackTraceLimit = stackTraceLimit
  return stacks.run(String(stack).split('\n'), body)
}

export const getCallStack = (): readonly string[] | undefined => stacks?.getStore()
