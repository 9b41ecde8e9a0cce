/** `holdfast inspect`: what is in a directory, beside its owner if it has one. */
import { join } from 'node:path'
import { describeOwner, type Owner } from '../base/index.ts'
import { findOwner, Path, readLockFile } from '../files/index.ts'
import { loadDecoder } from './decoder.ts'
import { type ExitCode, exitCodes } from './exit-codes.ts'
import { asJson, factsInWords } from './show.ts'
import { findStores, type StorePlace } from './stores/find-stores.ts'
import { type Facts, isDefect, laterOrDefect } from './stores/store.ts'
import { writeLines } from './write-lines.ts'

export interface LookOptions {
  /** One log of an LMDB environment. */
  readonly log?: string | undefined
  readonly json?: boolean | undefined
  /** The user's module. */
  readonly decode?: string | undefined
}

/** Exit code 1 when a store is damaged. @throws {UsageError} no store is there */
export async function inspect(directory: string, options: LookOptions): Promise<ExitCode> {
  const decode = await loadDecoder(options.decode)
  const found = []
  for (const place of (await findStores(new Path(directory), options.log)).places)
    found.push(await look(directory, place))
  await writeLines(
    options.json
      ? [JSON.stringify({ directory, stores: asJson(found, decode) }, undefined, 2)]
      : found.flatMap((store) => [titleOf(store), ...factsInWords(asJson(store.facts, decode)), '']),
  )
  return found.some(isDamaged) ? exitCodes.bad : exitCodes.fine
}

interface Found extends Pick<StorePlace, 'log'> {
  readonly directory: string
  readonly kind: string
  readonly owner: Owner | undefined
  /** When it was taken. */
  readonly backup: string | undefined
  readonly facts: Facts
}

async function look(root: string, { directory, relativePath, log, open }: StorePlace): Promise<Found> {
  const place = {
    directory: join(root, relativePath),
    log,
    owner: findOwner(directory),
    backup: readLockFile(directory).backup,
  }
  const store = await laterOrDefect(open)
  if (isDefect(store)) return { ...place, kind: 'store', facts: { damage: store } }
  const {
    kind,
    damage: [damage],
  } = store
  const facts = store.facts()
  store.close()
  return { ...place, kind, facts: damage === undefined ? facts : { damage, ...facts } }
}

function isDamaged({ facts }: Found): boolean {
  return Object.values(facts).some(isDefect)
}

function titleOf({ directory, log, kind, owner, backup }: Found): string {
  const title = `${directory}${log === undefined ? '' : `, log "${log}"`}: ${kind}`
  if (backup !== undefined) return `${title}, a backup taken at ${backup}`
  // Their owner is that of the log.
  if (kind === 'snapshots') return title
  return owner === undefined ? `${title}, not open` : `${title}, open in ${describeOwner(owner).slice(0, -1)}`
}
