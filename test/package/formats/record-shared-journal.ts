/** Records the fixture of a shared journal: `npx tsx test/package/formats/record-shared-journal.ts VERSION`. */
import { writeFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import { openSharedLog, removeSharedLog, SharedJournal } from '../../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../../src/base/disk/index.ts'
import { Path, readFileSync } from '../../../src/base/files/index.ts'

const [version] = process.argv.slice(2)
if (version === undefined) throw new Error('Name the version')
const disk = new SimulatedDisk()
const journal = SharedJournal.open('/j', { create: true, segmentBytes: 16_384, fileSystem: disk })
const open = (name: string) => openSharedLog(journal, name, { create: true })
const [busy, quiet] = [open('busy'), open('quiet')]
quiet.writeSync([
  { kind: 'setMeta', key: 'small', value: Buffer.from('vote') },
  { kind: 'setMeta', key: 'large', value: Buffer.alloc(5000, 'large') },
])
// Most entries of the quiet log end up as copies. Each has replaced a stale one.
for (let index = 0; index < 20; index++) {
  quiet.writeSync([{ kind: 'append', entries: [Buffer.from('stale')] }])
  quiet.writeSync([{ kind: 'replaceSuffix', from: index, entries: [Buffer.from(`entry ${index}`)] }])
  busy.writeSync([
    { kind: 'trim', upTo: index },
    { kind: 'append', entries: [Buffer.alloc(9000, index)] },
  ])
}
// The tail has each kind of record.
open('removed').close()
removeSharedLog(journal, 'removed')
journal.close()
const directory = new Path('/j', disk)
const files = directory.names().map((name) => [name, readFileSync(directory.join(name)).toString('base64')])
// Never overwrite a fixture: it represents the data that a released version wrote.
writeFileSync(
  new URL(`shared-journals/${version}.json.gz`, import.meta.url),
  gzipSync(JSON.stringify(files)),
  {
    flag: 'wx',
  },
)
