/** Notices code that can reach files without a call that the `node` recorder sees. */
import childProcess from 'node:child_process'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

/** The functions of `node:fs` that change files natively, without the suffix `Sync`. */
export const unrecordedFunctions: readonly string[] = ['cp', 'mkstemp', 'mkdtempDisposable']

/** The built-in modules that run native code on files. */
const nativeModules = ['sqlite', 'ffi']

/** Node.js lists the built-in modules that it has loaded, however they were imported. */
const { moduleLoadList } = process as unknown as { readonly moduleLoadList: readonly string[] }

/**
 * @param report Receives a phrase that completes "the store ...".
 * @returns A function that reports the native modules that have been loaded so far, for which there is no event.
 */
export function watchForUnseenCode(report: (activity: string) => void): () => void {
  const watch = (owner: object, name: string, activity: string): void => {
    const proxy = new Proxy(Reflect.get(owner, name), {
      apply(original, receiver, args) {
        report(activity)
        return Reflect.apply(original, receiver, args)
      },
    })
    Reflect.set(owner, name, proxy)
  }
  watch(process, 'dlopen', 'loads a native addon')
  // Every asynchronous way to start a process ends in this method.
  watch(childProcess.ChildProcess.prototype, 'spawn', 'starts a process')
  for (const name of ['spawnSync', 'execSync', 'execFileSync']) watch(childProcess, name, 'starts a process')
  for (const name of unrecordedFunctions)
    for (const owner of [fs, fs.promises])
      for (const form of [name, `${name}Sync`]) if (form in owner) watch(owner, form, `calls fs.${name}`)
  syncBuiltinESMExports()
  process.on('worker', () => report('starts a worker thread'))
  return () => {
    for (const name of nativeModules)
      if (moduleLoadList.includes(`NativeModule ${name}`)) report(`loads node:${name}`)
  }
}
