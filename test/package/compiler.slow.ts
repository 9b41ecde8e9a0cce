/** Two versions of TypeScript are installed, and the one that builds is a native program. */
import { execSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'

const { packages } = JSON.parse(readFileSync('package-lock.json', 'utf8'))
const { version } = packages['node_modules/@typescript/native']

test('the command tsc is the native compiler, although both versions provide it', () => {
  expect(execSync('npm exec --no -- tsc --version', { encoding: 'utf8' })).toContain(`Version ${version}`)
})

// npm leaves an optional package out of the lockfile, without an error, if its registry lacks it.
test.each(['linux-x64', 'linux-arm64', 'darwin-x64', 'darwin-arm64', 'win32-x64'])(
  'the lockfile lists the compiler for %s',
  (platform) => {
    expect(packages[`node_modules/@typescript/typescript-${platform}`]).toMatchObject({ version })
  },
)
