/** The packages with Holdfast's names on npm are someone else's, and a plain `npx` would fetch and run them. */
import { execFileSync } from 'node:child_process'
import { expect, test } from 'vitest'
import { read, root } from '../support/document-examples.ts'

/** A line break, a comment's margin or other options may come between the two words. */
const fetchingCommand = /\b(?:npx|npm exec|dlx|bunx)(?:[\s*/#\\]+(?!--no-install)-\S+)*[\s*/#\\]+holdfast\S*/g

test('no page, example or message has a command that fetches a package by one of our names', () => {
  const files = execFileSync('git', ['ls-files', '-z'], { cwd: root, encoding: 'utf8' })
    .split('\0')
    .filter((name) => /\.(md|ts|js|yml|yaml|sh|service|html)$/.test(name))
  expect(files).toContain('docs/cli.md')
  const commands = files.flatMap((name) =>
    Array.from(read(name).matchAll(fetchingCommand), ([command]) => `${name}: ${command}`),
  )
  expect(commands).toEqual([])
})
