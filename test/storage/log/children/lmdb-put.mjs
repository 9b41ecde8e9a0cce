/** Prints the value of a key and then overwrites it, in an LMDB with Holdfast's settings or the defaults. */
import { open } from 'lmdb'
import { openRoot } from '../../../../dist/src/storage/lmdb/native.js'

const [settings, path, ...values] = process.argv.slice(2)
const root = settings === 'holdfast' ? openRoot(path) : open({ path, noSubdir: false, encoding: 'binary' })
const key = Buffer.from('key')
process.stdout.write(`${JSON.stringify(root.get(key)?.toString() ?? null)}\n`)
for (const value of values) {
  await root.batch(() => root.put(key, Buffer.from(value)))
  await root.flushed
}
