#!/usr/bin/env node
/** Entry point of the `holdfast` command. */
import { createRequire } from 'node:module'
import { runCommandLine } from './command-line.ts'

const { version } = createRequire(import.meta.url)('holdfast/package.json') as { readonly version: string }

process.exitCode = await runCommandLine({
  name: 'holdfast',
  description: 'Manage a log, Raft or Paxos storage, snapshots, a state machine, or a node',
  version,
  commands: [
    {
      usage: 'init <dir>',
      description: 'create an empty log (run only once per node)',
      options: { '--shared': 'create a shared journal for many logs instead' },
      run: async ([directory = ''], flags) => (await import('./init.ts')).init(directory, flags),
    },
  ],
})
