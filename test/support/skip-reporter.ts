import { existsSync } from 'node:fs'
import type { Reporter } from 'vitest/node'
import { isOpensslMissing } from './openssl.ts'
import { isStraceMissing } from './strace.ts'

/** Lists the missing tools after a run that skipped tests, because the default reporter gives no reasons. */
export const skipReporter: Reporter = {
  onTestRunEnd(modules) {
    if (modules.every(({ children }) => children.allTests('skipped').next().done)) return
    const notes = [
      !existsSync('cluster/dist/engines/etcd-raft.wasm') &&
        'Skipped the tests of the Raft engine, which need Go.',
      !existsSync('cluster/dist/engines/omnipaxos.wasm') &&
        'Skipped the tests of the Paxos engine, which need Rust.',
      isStraceMissing && 'Skipped the tests of system calls, which need strace.',
      isOpensslMissing && 'Skipped the tests of TLS, which need openssl.',
      process.platform !== 'linux' && 'Skipped the tests that need Linux.',
      process.getuid?.() !== 0 && 'Skipped the tests that need root privileges.',
    ]
    for (const note of notes) if (note) process.stdout.write(`${note}\n`)
  },
}
