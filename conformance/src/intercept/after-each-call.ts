/** Replaces the function `owner[name]` with one that passes its result through `onResult`. */
export function afterEachCall<T>(
  owner: object,
  name: string,
  onResult: (result: T, args: readonly unknown[]) => T,
): void {
  // A proxy keeps the function's other properties, such as the one that `util.promisify` reads.
  const proxy = new Proxy(Reflect.get(owner, name), {
    apply: (original, receiver, args) => onResult(Reflect.apply(original, receiver, args) as T, args),
  })
  Reflect.set(owner, name, proxy)
}
