/**
 * A log that never syncs its one file, and ignores a failed write. STYLE selects how it writes. A comment
 * `place:` marks each line that a report must name.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'

interface Log {
  readonly path: string
  queue: Promise<unknown>
}

type Append = (path: string, text: string) => unknown

const styles: Record<string, Append> = {
  blocking(path, text) {
    fs.appendFileSync(path, text) // place: blocking
  },
  callback: (path, text) =>
    new Promise((resolve) => {
      fs.appendFile(path, text, resolve) // place: callback
    }),
  async handle(path, text) {
    const file = await fs.promises.open(path, 'a')
    await file.write(text) // place: handle
    await file.close()
  },
  stream: (path, text) =>
    new Promise((resolve) =>
      fs
        .createWriteStream(path, { flags: 'a' })
        .end(text)
        .on('close', () => resolve(0)),
    ),
  ignoring(path, text) {
    const file = fs.openSync(path, 'a')
    try {
      fs.writeFileSync(file, text) // place: ignoring
    } catch {
      // The bug.
    }
    fs.fsyncSync(file)
    fs.closeSync(file)
  },
}

export default defineAdapter({
  name: 'places',
  kind: 'log',
  maxValueBytes: 100,
  open(directory): Log {
    const path = join(directory, 'log')
    for (const descriptor of [fs.openSync(path, 'a'), fs.openSync(directory, 'r')]) {
      fs.fsyncSync(descriptor)
      fs.closeSync(descriptor)
    }
    return { path, queue: Promise.resolve() }
  },
  append(log, { entries }) {
    const text = entries.map((entry) => `${entry}\n`).join('')
    log.queue = log.queue.then(() => styles[process.env['STYLE'] ?? '']?.(log.path, text))
    return log.queue
  },
  read: ({ path }) => ({ entries: fs.readFileSync(path, 'utf8').split('\n').slice(0, -1) }),
})
