/** Notices code that can reach files without a call that the `node` recorder sees. */
import childProcess from 'node:child_process'
import fs from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'

/** @param report Receives a phrase that completes "the store ...". */
export function watchForUnseenCode(report: (activity: string) => void): void {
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
  // Recent versions of Node.js copy trees natively.
  for (const name of ['cp', 'cpSync']) watch(fs, name, 'calls fs.cp')
  watch(fs.promises, 'cp', 'calls fs.cp')
  syncBuiltinESMExports()
  process.on('worker', () => report('starts a worker thread'))
}
