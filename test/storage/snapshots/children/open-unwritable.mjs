// Tries to open a store and create a snapshot in a read-only directory. Drops root privileges first, because
// root bypasses permission checks.
// Usage: open-unwritable.mjs <directory> [new subdirectory]
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import { SnapshotStore } from '../../../../dist/src/storage/snapshots/index.js'

const [directory, inside = ''] = process.argv.slice(2)
chmodSync(directory, 0o555)
if (process.geteuid() === 0) process.setuid(65534)
try {
  const store = SnapshotStore.open(join(directory, inside))
  process.stdout.write(`${JSON.stringify({ listed: store.list() })}\n`)
  store.createWriter({ index: 1, term: 1 })
} catch ({ name, reason, inDoubt }) {
  process.stdout.write(`${JSON.stringify({ name, reason, inDoubt })}\n`)
}
