/** Opens damaged copies of an environment, and reports what each one shows. LMDB may crash this process. */
import { cpSync, readFileSync, rmSync, statSync, writeFileSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { CorruptionError, type LogStore, WriteFailedError } from 'holdfast'
import { compareBytes, Path } from 'holdfast/internal'
import { verifyStores } from 'holdfast/internal/cli'
import { LmdbEnvironment, openLmdbLogIn } from 'holdfast/lmdb'

/** Flips one bit, or replaces the content of a page with that of another. */
export type Damage =
  | { readonly bit: number; readonly isInRootPage: boolean }
  | { readonly from: number; readonly to: number; readonly bytes: number }

export interface Job {
  readonly original: string
  readonly scratch: string
  readonly names: readonly string[]
  readonly damages: readonly Damage[]
}

const { original, scratch, names, damages } = JSON.parse(await text(process.stdin)) as Job
const intact = readFileSync(join(original, 'data.mdb'))

function describe(log: LogStore): string {
  const values = [log.getMeta('vote'), log.getMeta('absent'), ...log.read(log.firstIndex, log.nextIndex)]
  return `${log.firstIndex} to ${log.nextIndex}: ${values.map((value) => value && Buffer.from(value))}`
}

/** Writes a damaged copy of the environment, and returns its data file. */
function copyWith(damage?: Damage): Buffer {
  const file = Buffer.from(intact)
  if (damage && 'bit' in damage)
    file[damage.bit >> 3] = (file[damage.bit >> 3] ?? 0) ^ (1 << (damage.bit & 7))
  // The first eight bytes of a page are its own number.
  else if (damage) intact.copy(file, damage.to + 8, damage.from + 8, damage.from + damage.bytes)
  rmSync(join(scratch, 'data.mdb'), { force: true })
  writeFileSync(join(scratch, 'data.mdb'), file)
  cpSync(join(original, 'holdfast.lock'), join(scratch, 'holdfast.lock'))
  return file
}

/** Reads each log before and after a write, because a damaged free list shows only once a page is reused. */
function observe(damage?: Damage): string {
  copyWith(damage)
  // With `create`, a log that seems to be missing would start again without its vote.
  using environment = LmdbEnvironment.open(scratch, { create: true })
  // Stop here, because the next write would fill the file with zeros up to that size, and so fill the disk.
  if (environment.stats().usedBytes > 2 ** 30) return 'a last page far beyond the end of the file'
  const logs = names.map((name) => openLmdbLogIn(environment, name, { create: true }))
  const seen = logs.map(describe)
  const isIntact = expected === undefined || expected.startsWith(seen.join('\n'))
  for (const log of isIntact ? logs : []) log.writeSync([{ kind: 'append', entries: [Buffer.from('next')] }])
  if (statSync(join(scratch, 'data.mdb')).size >= 2 ** 28) return 'a file that has grown to the limit'
  return [...seen, ...(isIntact ? logs.map(describe) : [])].join('\n')
}

/** Every commit changes the root page. If the logs were intact before a commit, it has destroyed them. */
async function checkRefusal(damage: Damage): Promise<string> {
  if (!('bit' in damage && damage.isInRootPage)) return 'refused'
  const after = readFileSync(join(scratch, 'data.mdb')).subarray(0, intact.length)
  if (compareBytes(after, copyWith(damage)) === 0) return 'refused'
  const checks = await verifyStores(new Path(scratch))
  return checks.some(({ errors }) => errors.length > 0) ? 'refused' : 'wrong: destroyed by a commit'
}

function outcomeOfError(error: unknown): string {
  // A damaged page number can make the kernel refuse a write.
  const isRefusal = error instanceof CorruptionError || error instanceof WriteFailedError
  return isRefusal ? 'refused' : `wrong error: ${error}`
}

let expected: string | undefined
expected = observe()
for (const damage of damages) {
  let outcome: string
  try {
    const found = observe(damage)
    outcome = found === expected ? 'harmless' : `wrong: ${found}`
  } catch (error) {
    outcome = outcomeOfError(error)
  }
  if (outcome === 'refused') outcome = await checkRefusal(damage).catch(outcomeOfError)
  writeSync(3, `${JSON.stringify(outcome)}\n`)
}
