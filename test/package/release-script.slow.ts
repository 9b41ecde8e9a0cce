/** What `scripts/pack-release.sh` checks before it builds. `package.slow.ts` tests what it packs. */
import { spawnSync } from 'node:child_process'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { temporaryDirectory } from '../support/temporary-directory.ts'

const script = 'scripts/pack-release.sh'

/** Releases a project of version 1.2.3, whose build only prints a word and fails. */
function release(tag: string, heading: string) {
  const cwd = temporaryDirectory()
  const manifest = { version: '1.2.3', scripts: { build: 'echo building && false' } }
  for (const folder of ['.', 'cluster']) {
    mkdirSync(join(cwd, folder), { recursive: true })
    writeFileSync(join(cwd, folder, 'package.json'), JSON.stringify(manifest))
  }
  writeFileSync(join(cwd, 'CHANGELOG.md'), `# Changelog\n\n## ${heading}\n\n- Fixed an unreleased lock.\n`)
  cpSync(script, join(cwd, script))
  return spawnSync(join(cwd, script), [tag, 'release'], { cwd, encoding: 'utf8' })
}

test.each([
  ['v1.2.3', '1.2.3 (unreleased)', 'still says "unreleased"'],
  ['v1.2.3', 'Unreleased', 'still says "unreleased"'],
  ['v1.2.4', '1.2.4 (2027-01-02)', 'package.json has the version 1.2.3'],
])('refuses %s with the heading "%s"', (tag, heading, message) => {
  expect(release(tag, heading)).toMatchObject({
    status: 1,
    stdout: '',
    stderr: expect.stringContaining(message),
  })
})

test.each([
  ['v1.2.3', '1.2.3 (2027-01-02)'],
  ['--untagged', '1.2.3 (unreleased)'],
])('builds %s with the heading "%s"', (tag, heading) => {
  expect(release(tag, heading).stdout).toBe('building\n')
})
