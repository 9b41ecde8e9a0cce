// Measures what a log costs apart from its entries: extra writes while it is busy, and memory once it is idle.
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { type LogStore, openLog } from 'holdfast'
import type { Print } from './publish.ts'
import { writtenBytes } from './written-bytes.ts'

const mebibyte = 2 ** 20
const entryBytes = 16 * 1024
const entries = Array.from({ length: 8 }, () => Buffer.alloc(entryBytes, 1))
const batch = [{ kind: 'append', entries }] as const
const idleLogs = 200
const idleSeconds = 40

async function append(log: LogStore, bytes: number) {
  for (const end = log.nextIndex + bytes / entryBytes; log.nextIndex < end;) await log.write(batch)
}

/** Trims as a member does: every 64 MiB, up to where the log ended the last time. */
async function measureWrites(directory: string) {
  const log = openLog(directory, { create: true })
  const runCycles = async (count: number) => {
    for (let cycle = 0; cycle < count; cycle++) {
      const upTo = log.nextIndex
      await append(log, 64 * mebibyte)
      await log.write([{ kind: 'trim', upTo }])
    }
  }
  await runCycles(3)
  const [written, index] = [writtenBytes(directory), log.nextIndex]
  await runCycles(6)
  const ratio = (writtenBytes(directory) - written) / ((log.nextIndex - index) * entryBytes)
  log.close()
  return ratio
}

/** Returns the growth of the process in MiB. Nothing forces a garbage collection. */
async function measureIdleMemory(root: string) {
  const before = process.memoryUsage()
  const logs: LogStore[] = []
  while (logs.length < idleLogs) {
    const log = openLog(join(root, `idle-${logs.length}`), { create: true })
    await append(log, 10 * mebibyte)
    await log.write([{ kind: 'trim', upTo: log.nextIndex }])
    logs.push(log)
  }
  await sleep(idleSeconds * 1000)
  const after = process.memoryUsage()
  for (const log of logs) log.close()
  return (['arrayBuffers', 'rss'] as const).map((field) =>
    Math.max(0, Math.round((after[field] - before[field]) / mebibyte)),
  )
}

export async function benchFootprint(root: string, print: Print) {
  const ratio = await measureWrites(join(root, 'trimmed'))
  if (Number.isNaN(ratio)) print('The system does not report how many bytes this disk writes.')
  else print(`A log that is trimmed every 64 MiB writes ${ratio.toFixed(2)} bytes per logged byte.`)
  const [buffers, resident] = await measureIdleMemory(root)
  print(
    `${idleLogs} logs that were busy hold ${buffers} MiB of buffers after ${idleSeconds} idle seconds, ` +
      `and the process has grown by ${resident} MiB.`,
  )
}
