import { nextTurn } from './next-turn.ts'

/**
 * Resolves when someone starts to wait for `promise`, so that a callback on the result runs just before their
 * handler can. If nobody does, it resolves in the next turn, by which Node has reported a rejection as unhandled.
 *
 * `await` does not call the `then` of a native promise, so that method cannot be watched. But `await` and `then`
 * both read `constructor` before they queue a handler (ECMA-262, PromiseResolve and SpeciesConstructor).
 */
export function whenAwaited(promise: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    function get(): PromiseConstructor {
      resolve()
      return Promise
    }
    // On the promise itself, this property would turn off V8's fast path for all promises.
    Object.setPrototypeOf(promise, Object.create(Promise.prototype, { constructor: { get } }))
    void nextTurn().then(resolve)
  })
}
