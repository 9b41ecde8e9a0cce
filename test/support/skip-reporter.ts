import { existsSync } from 'node:fs'
import type { Reporter } from 'vitest/node'
import { isStraceMissing } from './strace.ts'

/** Lists what the host lacks after a run that skipped tests, because the default reporter gives no reasons. */
export const skipReporter: Reporter = {
  onTestRunEnd(modules) {
    const skipped = modules.flatMap(({ children }) => [...children.allTests('skipped')])
    if (skipped.length === 0) return
    const features = new Set(skipped.flatMap((test) => test.meta().needs ?? []))
    if (isStraceMissing) features.add('strace')
    const lacks = (engine: string): boolean =>
      skipped.some(({ project }) => project.name !== 'quick') &&
      !existsSync(`cluster/dist/engines/${engine}.wasm`)
    const notes = [
      lacks('etcd-raft') && 'Skipped the tests of the Raft engine, which need Go.',
      lacks('omnipaxos') && 'Skipped the tests of the Paxos engine, which need Rust.',
      ...Array.from(features, (feature) => `Skipped the tests that need ${feature}.`),
      process.getuid?.() !== 0 && 'Skipped the tests that need root privileges.',
    ]
    for (const note of notes) if (note) process.stdout.write(`${note}\n`)
  },
}
