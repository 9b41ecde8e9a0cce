/** Records the fixture of a group with a snapshot: `npx tsx test/package/formats/record-group.ts VERSION`. */
import { writeFileSync } from 'node:fs'
import { gzipSync } from 'node:zlib'
import { SharedJournal } from '../../../src/api/holdfast.ts'
import { RaftStorage } from '../../../src/api/raft.ts'
import { SimulatedDisk } from '../../../src/base/disk/index.ts'
import { Path, readFileSync } from '../../../src/base/files/index.ts'

const [version] = process.argv.slice(2)
if (version === undefined) throw new Error('Name the version')
const root = new Path('/', new SimulatedDisk())
const journal = SharedJournal.open('/', { create: true, segmentBytes: 16_384, fileSystem: root.fileSystem })
const storage = RaftStorage.openShared(journal, 'group', { create: true })
const meta = { index: 5, term: 2, membership: Buffer.from('members'), control: Buffer.from('control') }
// The data is the ID, so that a test can tell whether the log still has the same one.
const snapshot = await storage.snapshots.create(meta).end(storage.logStore.id).finish()
await storage.save({ hardState: { currentTerm: 2, votedFor: 1 }, snapshot })
journal.close()

const filesIn = (path: string): string[] =>
  root
    .join(path)
    .entries()
    .flatMap(({ name, kind }) => (kind === 'file' ? `${path}/${name}` : filesIn(`${path}/${name}`)))
const files = filesIn('.').map((path) => [path, readFileSync(root.join(path)).toString('base64')])
// Never overwrite a fixture: it represents the data that a released version wrote.
writeFileSync(new URL(`groups/${version}.json.gz`, import.meta.url), gzipSync(JSON.stringify(files)), {
  flag: 'wx',
})
