/** Child process that runs one scenario on a log, and prints the results as JSON lines. */
import { closeSync, openSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { isMainThread, parentPort, Worker, workerData } from 'node:worker_threads'
import { openLog } from '../../../../dist/src/api/holdfast.js'

const [, , scenario, directory] = process.argv
const print = (value) => writeSync(1, `${JSON.stringify(value)}\n`)
const append = (log, bytes = 2000) => log.writeSync([{ kind: 'append', entries: [Buffer.alloc(bytes, 1)] }])

/** Runs `call`, and returns `ok` or the reason of its failure. */
function attempt(call) {
  try {
    call()
    return 'ok'
  } catch (error) {
    return `${error.reason}${error.inDoubt === true ? ', in doubt' : ''}`
  }
}

const programs = {
  /** Makes ten commits, each between markers that delimit it in the system call trace. */
  commits() {
    const log = openLog(directory, { create: true })
    for (let count = 0; count < 10; count++) {
      print('begin')
      append(log, 100)
      print('end')
    }
    log.abort()
  },

  /** Exercises the log on a completely full disk. */
  full() {
    const log = openLog(join(directory, 'log'), { create: true })
    const fill = () => {
      let appended = 0
      while (attempt(() => append(log)) === 'ok') appended++
      return appended
    }
    print({ appended: fill() > 100, rejected: attempt(() => append(log)) })
    const other = openSync(join(directory, 'other'), 'w')
    for (const size of [65_536, 4096, 1])
      while (attempt(() => writeSync(other, Buffer.alloc(size))) === 'ok');
    closeSync(other)
    const vote = () => log.writeSync([{ kind: 'setMeta', key: 'vote', value: Buffer.alloc(100) }])
    print({ votes: Array.from({ length: 10_000 }, () => attempt(vote)).every((outcome) => outcome === 'ok') })
    const last = () =>
      log.writeSync([{ kind: 'replaceSuffix', from: log.nextIndex - 1, entries: [Buffer.alloc(2000, 2)] }])
    print({
      replaced: attempt(last),
      truncated: attempt(() =>
        log.writeSync([{ kind: 'replaceSuffix', from: log.nextIndex - 1, entries: [] }]),
      ),
    })
    print({
      trimmed: attempt(() => log.writeSync([{ kind: 'trim', upTo: log.nextIndex - 10 }])),
      appended: fill() > 100,
    })
    const deferTrim = () => log.defer([{ kind: 'trim', upTo: log.nextIndex - 10 }])
    print({ deferredTrim: attempt(deferTrim), appended: fill() > 100 })
    deferTrim()
    print({ flushed: attempt(() => log.flushSync()), closed: attempt(() => log.close()) })
    const reopened = openLog(join(directory, 'log'))
    print({
      entries: reopened.stats().entries,
      audit: reopened.audit(),
      appended: attempt(() => append(reopened)),
    })
    reopened.close()
  },

  /** Exits while a worker thread is writing to the log. */
  exit() {
    const worker = new Worker(new URL(import.meta.url), { workerData: directory })
    worker.once('message', () => setTimeout(() => process.exit(0), 20))
  },

  /** Terminates a worker thread that is writing, then reopens its log. */
  async terminate() {
    const worker = new Worker(new URL(import.meta.url), { workerData: directory })
    await new Promise((resolve) => worker.once('message', resolve))
    await worker.terminate()
    const log = openLog(directory)
    print({ hasEntries: log.nextIndex > 0, audit: log.audit() })
    log.close()
  },
}

if (isMainThread) await programs[scenario]()
else {
  const log = openLog(workerData, { create: true })
  const entries = Array.from({ length: 1000 }, () => Buffer.alloc(64))
  log.writeSync([{ kind: 'append', entries }])
  parentPort.postMessage('open')
  const write = () => log.write([{ kind: 'append', entries }]).then(() => setImmediate(write))
  for (let count = 0; count < 8; count++) write()
}
