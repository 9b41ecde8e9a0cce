/** Detects outdated mutations without running the slow tests that plant them. */
import { expect, test } from 'vitest'
import { plantedBugs as clusterModelBugs } from '../../cluster/test/model/planted-bugs.ts'
import { clusterBugs } from '../../cluster/test/simulation/planted-bugs.ts'
import { plantedBugs as conformanceBugs } from '../../conformance/test/holdfast/planted-bugs.ts'
import { acceptorBugs } from '../storage/acceptor/planted-bugs.ts'
import { wastefulBugs, wrongEstimates, zerosOverPages } from '../storage/large/planted-bugs.ts'
import { plantedBugs as modelBugs } from '../storage/model/planted-bugs.ts'
import { applyEdits, type SourceEdit } from '../support/mutation.ts'

const mutations: { name: string; edits: readonly SourceEdit[] }[] = [
  ...Object.entries({ ...modelBugs, ...clusterModelBugs }).map(([name, [, ...edit]]) => ({
    name,
    edits: [edit],
  })),
  ...conformanceBugs.flatMap(({ bugs }) =>
    Object.entries(bugs).map(([name, edit]) => ({ name, edits: [edit] })),
  ),
  ...Object.entries(clusterBugs).map(([name, { edits }]) => ({ name, edits })),
  ...Object.entries({ ...acceptorBugs, ...wrongEstimates }).map(([name, edit]) => ({ name, edits: [edit] })),
  ...Object.entries(wastefulBugs).map(([name, [edit]]) => ({ name, edits: [edit] })),
  { name: 'zeros over pages', edits: zerosOverPages },
]

test.each(mutations)('the mutation $name matches its file', ({ edits }) => {
  // A private name that the class does not declare would be a syntax error instead of the intended bug.
  for (const source of applyEdits(edits).values())
    for (const [, name] of source.matchAll(/this\.(#\w+)/g))
      expect(source).toMatch(new RegExp(`(?<!\\.)${name}\\b`))
})
