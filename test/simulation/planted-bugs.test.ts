import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { clusterBugs } from './planted-bugs.ts'

test.each(Object.entries(clusterBugs))('the planted bug still matches the source: %s', (_, { edits }) => {
  for (const [file, find] of edits)
    expect(readFileSync(`src/${file}`, 'utf8').split(find).length - 1, find).toBe(1)
})
