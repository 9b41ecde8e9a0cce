/** Writes to LMDB in each way as it would on macOS, and reports each outcome on descriptor 1. */
import { writeSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'

// The addons are chosen by platform, so they are loaded first.
for (const name of ['lmdb', 'fs-native-extensions']) createRequire(import.meta.resolve('holdfast'))(name)
Object.defineProperty(process, 'platform', { value: 'darwin' })
const { LmdbEnvironment, openLmdbLogIn } = await import('holdfast/lmdb')
const { LmdbStateMachine } = await import('holdfast/kv')

const [directory = '', way = ''] = process.argv.slice(2)
const value = Uint8Array.of(1)
const environment = LmdbEnvironment.open(join(directory, 'logs'), { create: true })
const log = openLmdbLogIn(environment, 'log', { create: true })
const database = environment.openDatabase('application', { create: true })
const state = new LmdbStateMachine(join(directory, 'state'), { create: true })
await state.start()

const writes: Record<string, () => unknown> = {
  write: () => log.write([{ kind: 'setMeta', key: 'vote', value }]),
  writeSync: () => log.writeSync([{ kind: 'setMeta', key: 'vote', value }]),
  transact: () => environment.transact(() => database?.put(value, value)),
  flush: () => state.execute([{ kind: 'put', key: value, value }]).then(() => state.flush()),
}

writeSync(1, 'begin\n')
try {
  await writes[way]?.()
  writeSync(1, 'end: acknowledged\n')
} catch (error) {
  writeSync(1, `end: ${(error as { readonly inDoubt?: boolean }).inDoubt ? 'in doubt' : error}\n`)
}
process.exit()
