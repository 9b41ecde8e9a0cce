/** Detects outdated mutations without running the slow tests that plant them. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { plantedBugs as conformanceBugs, type PlantedBug } from './conformance/planted-bugs.ts'
import { plantedBugs as modelBugs } from './model/planted-bugs.ts'

const mutations = [
  ...Object.entries(modelBugs).map(([name, [, file, find, replace]]) => ({
    name,
    path: `src/${file}`,
    find,
    replace,
  })),
  ...Object.values(conformanceBugs)
    .flatMap((kinds) => Object.values(kinds))
    .flatMap((bugs) => Object.entries<PlantedBug>(bugs))
    .map(([name, { file, find, replace }]) => ({
      name,
      path: `dist/src/${file.replace(/\.ts$/, '.js')}`,
      find,
      replace,
    })),
]

test.each(mutations)('the mutation $name matches its file', ({ path, find, replace }) => {
  const source = readFileSync(new URL(`../${path}`, import.meta.url), 'utf8')
  expect(source.split(find).length - 1, `occurrences in ${path} of: ${find}`).toBe(1)
  for (const privateName of replace.match(/#\w+/g) ?? []) expect(source).toContain(privateName)
})
