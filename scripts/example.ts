/** Runs one of the examples: `npm run example NAME`. Without a name, it lists them. */
import { spawnSync } from 'node:child_process'

const install = (folder: string): string =>
  `npm install --prefix ${folder} --no-package-lock --no-audit --no-fund --loglevel error`
// The install scripts would compile the engine's SQLite store, which the examples do not use.
const installEngine = `${install('examples/embed')} --ignore-scripts`
const installSqlite = install('examples/own-database')
const buildEngines = 'npm run --silent build:engines'

/** Each example has the name of its folder. */
const examples = [
  {
    name: 'acceptor',
    summary: 'A Paxos acceptor on LMDB, with a crash property and a test of its metrics',
    commands: ['vitest run --root examples/acceptor --reporter verbose'],
  },
  {
    name: 'crash-test',
    summary: 'A tutorial, whose test fails until you fix a durability bug in a file store',
    commands: ['node examples/crash-test/main.ts'],
  },
  {
    name: 'embed',
    summary: 'A third-party Raft engine and the key-value store on RaftStorage',
    commands: [installEngine, 'node examples/embed/main.ts'],
  },
  {
    name: 'multi-paxos',
    summary: 'A small Multi-Paxos engine and the key-value store on three processes',
    commands: ['node examples/multi-paxos/main.ts'],
  },
  {
    name: 'multi-raft',
    summary: 'A node with many Raft groups in one shared journal',
    commands: [installEngine, 'node examples/multi-raft/main.ts'],
  },
  {
    name: 'own-database',
    summary: 'A Raft node whose state is a SQLite database',
    commands: [installSqlite, 'node examples/own-database/main.ts'],
  },
  {
    name: 'key-value',
    summary: 'A cluster of three processes behind a web page. Needs Go',
    commands: [buildEngines, 'node cluster/examples/key-value/start.ts'],
  },
  {
    name: 'sqlite',
    summary: 'A cluster that replicates a SQLite database. Needs Go',
    commands: [buildEngines, installSqlite, 'node cluster/examples/sqlite/main.ts'],
  },
  {
    name: 'timestamp-oracle',
    summary: 'Increasing timestamps from a Paxos cluster. Needs Rust',
    commands: [buildEngines, 'node cluster/examples/timestamp-oracle/start.ts'],
  },
]

const rows = examples.map(({ name, summary }) => `  ${name.padEnd(18)}${summary}\n`)
const usage = `Usage: npm run example NAME\n\n${rows.join('')}`
const requested = process.argv.slice(2).join(' ')
const example = examples.find(({ name }) => name === requested)

if (requested === '') {
  process.stdout.write(usage)
} else if (example === undefined) {
  process.stderr.write(`Unknown example "${requested}". ${usage}`)
  process.exitCode = 2
} else {
  // On Windows, only a shell can start npm and the commands that it links.
  const { status } = spawnSync(example.commands.join(' && '), { shell: true, stdio: 'inherit' })
  process.exitCode = status ?? 1
}
