// One step of `small-commits.ts`, in a process of its own: `fill DIRECTORY` or `open DIRECTORY`. It prints JSON.
import { setImmediate } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { openSharedLog, SharedJournal } from 'holdfast'

const [command, directory = ''] = process.argv.slice(2)
const [logCount, turns] = [1000, 2000]
const records = logCount * turns

async function usedBytes(): Promise<number> {
  setFlagsFromString('--expose-gc')
  for (let pass = 0; pass < 3; pass++) await setImmediate(runInNewContext('gc')())
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

async function fill() {
  const journal = SharedJournal.open(directory, { create: true })
  const logs = Array.from({ length: logCount }, (_, at) =>
    openSharedLog(journal, `group-${at}`, { create: true }),
  )
  const ops = [{ kind: 'append', entries: [Buffer.alloc(256, 1)] }] as const
  const startedAt = performance.now()
  for (let turn = 0; turn < turns; turn++) await Promise.all(logs.map((log) => log.write(ops)))
  const writeMicroseconds = (1000 * (performance.now() - startedAt)) / records
  const mebibytes = (logs[0]?.stats().usedBytes ?? 0) / 2 ** 20
  journal.close()
  return { records, mebibytes, writeMicroseconds }
}

async function open() {
  const bytesBefore = await usedBytes()
  const startedAt = performance.now()
  const journal = SharedJournal.open(directory)
  const openMs = performance.now() - startedAt
  const bytesPerRecord = ((await usedBytes()) - bytesBefore) / records
  journal.close()
  return { openMs, bytesPerRecord }
}

process.stdout.write(JSON.stringify(await (command === 'fill' ? fill() : open())))
