import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

const folder = 'test/package/formats/fixtures'

/** It predates the first release. Its seals have no indexes, and it has no store of an `Applier`. */
export const fixtureWithoutIndexes = 'without-indexes.json.gz'

/** The fixtures that were recorded before Paxos storage stored what the snapshot in its log covers. */
export const fixturesWithoutSnapshotIdx = [fixtureWithoutIndexes, '0.1.0.json.gz']

/** The fixtures of release 0.1.0, which has no `Acceptor`. */
export const fixturesWithoutAcceptors = [...fixturesWithoutSnapshotIdx, '0.1.0-paxos-snapshots.json.gz']

/** Those, and one for each later change of a format. */
export const fixtures = readdirSync(folder)

/** Extracts one file or directory of a fixture, and returns its path. */
export function extract(fixture: string, name: string): string {
  const root = temporaryDirectory()
  const files: [string, string | null][] = JSON.parse(String(gunzipSync(readFileSync(join(folder, fixture)))))
  for (const [path, content] of files) {
    if (path.split('/')[0] !== name) continue
    if (content === null) mkdirSync(join(root, path))
    else writeFileSync(join(root, path), content, 'base64')
  }
  return join(root, name)
}
