/** Runs the `holdfast-cluster` command. */
import { createRequire } from 'node:module'
import { runCommandLine } from 'holdfast/cli'
import { backup } from './backup.ts'
import { manageMembers, showStatus } from './members.ts'
import { reinstate } from './reinstate.ts'
import { restore } from './restore.ts'
import { clusterExtension } from './tool-extension.ts'

const { version } = createRequire(import.meta.url)('holdfast-cluster/package.json') as {
  readonly version: string
}

process.exitCode = await runCommandLine({
  name: 'holdfast-cluster',
  description: 'Manage a member of a cluster, its store and its backups',
  version,
  extension: clusterExtension,
  commands: [
    {
      usage: 'status <dir>',
      description: "show a running member's state; exits with 0 only if it is ready",
      options: { '--json': 'print JSON', '--timeout <seconds>': 'how long to wait (default: 5)' },
      run: ([directory = ''], flags) => showStatus(directory, flags),
    },
    {
      usage: 'members <dir> [action...]',
      description:
        'list or change the members of a running cluster: list (default) | add ID HOST:PORT | update ID HOST:PORT | remove ID',
      options: { '--json': 'print JSON', '--timeout <seconds>': 'how long to wait (default: 60)' },
      run: ([directory = '', ...words], flags) => manageMembers(directory, words, flags),
    },
    {
      usage: 'backup <dir> <file>',
      description: 'write a fresh, verified snapshot of a running member to a file',
      options: { '--timeout <seconds>': 'how long to wait for the quorum (default: 10)' },
      run: ([from = '', to = ''], flags) => backup(from, to, flags),
    },
    {
      usage: 'restore <source> <dir>',
      description: "create the first member of a new cluster from a backup or a stopped member's directory",
      options: {
        '--external-state': 'the application manages its own state',
        '--new-cluster': 'confirm that the old cluster is permanently stopped',
      },
      run: ([from = '', to = ''], flags) => restore(from, to, flags),
    },
    {
      usage: 'reinstate <dir>',
      description: 'show why a stopped member is marked as stale, suspended, diverged or removed',
      options: { '--store-is-current': 'remove the marks; this can lose data if they are right' },
      run: ([directory = ''], flags) => reinstate(directory, 'storeIsCurrent' in flags),
    },
  ],
})
