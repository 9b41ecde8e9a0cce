// The storage engines to compare. Each opens in a new directory and provides `commit(values)` and `close()`.
// All give the same guarantee: a commit is durable when the call returns or its promise resolves.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, constants, existsSync, fsyncSync, mkdirSync, openSync, writeSync } from 'node:fs'
import { createInterface } from 'node:readline'
import { fileURLToPath } from 'node:url'
import { openLog } from '../../dist/src/api/holdfast.js'

const here = fileURLToPath(new URL('.', import.meta.url))

/** Installs the peers, which are not project dependencies. `openPeers` skips any that fail to install. */
export function installPeers() {
  if (existsSync(`${here}node_modules/.package-lock.json`)) return
  process.stderr.write('Installing the peers ...\n')
  const args = ['install', '--prefix', here, '--no-audit', '--no-fund', '--silent', '--no-package-lock']
  spawnSync('npm', args, { stdio: ['ignore', 'ignore', 'inherit'] })
}

function encodeKey(index) {
  const key = Buffer.alloc(8)
  key.writeUInt32BE(index, 4)
  return key
}

export const peers = {
  /** The lower bound for a durable commit: one `O_DSYNC` write into a preallocated, zero-filled file. */
  floor(directory) {
    const bytes = 64 * 1024 * 1024
    const fill = openSync(`${directory}/floor`, 'w')
    writeSync(fill, Buffer.alloc(bytes))
    fsyncSync(fill)
    closeSync(fill)
    const descriptor = openSync(`${directory}/floor`, constants.O_WRONLY | (constants.O_DSYNC ?? 0))
    // Start after a header, as a real log does. From offset 0, more writes would end on a page boundary and
    // touch one page fewer.
    const headerBytes = 64
    let offset = headerBytes
    return {
      commit(values) {
        const all = values.length === 1 ? values[0] : Buffer.concat(values)
        if (offset + all.length > bytes) offset = headerBytes
        writeSync(descriptor, all, 0, all.length, offset)
        offset += all.length
      },
      close: () => closeSync(descriptor),
    }
  },

  holdfast(directory) {
    const log = openLog(directory, { create: true })
    return { commit: (entries) => log.writeSync([{ kind: 'append', entries }]), close: () => log.close() }
  },

  async 'SQLite FULL'(directory) {
    const { default: Sqlite } = await import('better-sqlite3')
    const database = new Sqlite(`${directory}/log.db`)
    database.pragma('journal_mode = WAL')
    database.pragma('synchronous = FULL')
    database.exec('CREATE TABLE entry (id INTEGER PRIMARY KEY, value BLOB NOT NULL)')
    const insert = database.prepare('INSERT INTO entry (id, value) VALUES (?, ?)')
    let next = 0
    const commit = database.transaction((values) => {
      for (const value of values) insert.run(next++, value)
    })
    return { commit, close: () => database.close() }
  },

  async 'LevelDB sync'(directory) {
    const { ClassicLevel } = await import('classic-level')
    const level = new ClassicLevel(directory, { keyEncoding: 'buffer', valueEncoding: 'buffer' })
    await level.open()
    let next = 0
    const put = (value) => ({ type: 'put', key: encodeKey(next++), value })
    return { commit: (values) => level.batch(values.map(put), { sync: true }), close: () => level.close() }
  },

  async 'RocksDB sync'(directory) {
    const { default: rocksdb } = await import('rocksdb')
    const database = rocksdb(directory)
    const call = (method, ...args) =>
      new Promise((resolve, reject) =>
        database[method](...args, (error) => (error ? reject(error) : resolve())),
      )
    await call('open', {})
    let next = 0
    const put = (value) => ({ type: 'put', key: encodeKey(next++), value })
    return { commit: (values) => call('batch', values.map(put), { sync: true }), close: () => call('close') }
  },

  async LMDB(directory) {
    const { open } = await import('lmdb')
    const root = open({
      path: directory,
      noSubdir: false,
      overlappingSync: false,
      encoding: 'binary',
      keyEncoding: 'binary',
    })
    let next = 0
    return {
      commit: (values) =>
        root.transactionSync(() => {
          for (const value of values) root.putSync(encodeKey(next++), value, { append: true })
        }),
      close: () => root.close(),
    }
  },
}

/**
 * Wraps an external program as a peer. The program opens a log in the directory passed as its argument. For
 * each count that it reads from standard input, one per line, it commits that many 256-byte entries and
 * prints the elapsed microseconds.
 */
export function programPeer(command) {
  return (directory) => {
    const child = spawn(command, [directory], { stdio: ['pipe', 'pipe', 'inherit'] })
    const answers = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    return {
      async commit(values) {
        child.stdin.write(`${values.length}\n`)
        return Number((await answers.next()).value) / 1000
      },
      async close() {
        child.stdin.end()
        await once(child, 'close')
      },
    }
  }
}

/** Opens each peer in its own subdirectory of `root`. Reports and skips peers that fail to open. */
export async function openPeers(all, root) {
  const opened = []
  for (const [name, open] of Object.entries(all)) {
    const directory = `${root}/${name.replaceAll(' ', '-')}`
    mkdirSync(directory, { recursive: true })
    try {
      opened.push({ name, ...(await open(directory)) })
    } catch (error) {
      process.stderr.write(`Skipping ${name}: ${String(error.message).split('\n')[0]}\n`)
    }
  }
  return opened
}
