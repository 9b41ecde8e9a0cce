/** Notices code that can reach files without the `node:fs` of this thread. */
import childProcess from 'node:child_process'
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
  syncBuiltinESMExports()
  process.on('worker', () => report('starts a worker thread'))
}
