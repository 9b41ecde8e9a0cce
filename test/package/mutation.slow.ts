/** A bug that is not planted must fail its test, because some tests expect to pass with their bug. */
import { expect, test } from 'vitest'
import { nodeWithEdits, type SourceEdit } from '../support/mutation.ts'

test.for<[string, SourceEdit, string]>([
  ['text that is missing', ['src/base/index.ts', 'no such text', ''], 'exactly once'],
  ['text that is ambiguous', ['src/base/index.ts', 'export', ''], 'exactly once'],
  ['a file without a built module', ['test/support/needs.ts', 'const isPosix', 'let isPosix'], 'no module'],
])('an edit of %s is refused', async ([, edit, message]) => {
  await expect(nodeWithEdits([edit])).rejects.toThrow(message)
})
