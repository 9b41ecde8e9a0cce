#!/usr/bin/env node
/**
 * Entry point of the `holdfast-cluster` command. The toolkit can be missing, because it is an optional peer
 * dependency. If it were required, npm would download an unrelated package with the same name.
 */
import { createRequire } from 'node:module'

try {
  import.meta.resolve('holdfast')
} catch {
  const { version } = createRequire(import.meta.url)('holdfast-cluster/package.json')
  process.stderr.write(
    `holdfast-cluster needs the package holdfast. Copy holdfast-${version}.tgz into vendor, and run ` +
      `"npm install ./vendor/holdfast-${version}.tgz". The package of that name on npm is not this project\n`,
  )
  process.exit(3)
}
await import('./command.ts')
