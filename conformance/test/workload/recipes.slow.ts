import { describe, expect, test } from 'vitest'
import { runRecipe } from './recipes.ts'

describe.each([
  { heading: 'SQLite', effort: 0.1, safe: 'synchronous=FULL', unsafe: 'synchronous=OFF' },
  { heading: 'Git', effort: 0.2, safe: 'core.fsync all', unsafe: 'core.fsync none' },
  { heading: 'PostgreSQL', effort: 0.02, safe: 'synchronous_commit=on', unsafe: 'synchronous_commit=off' },
])('the $heading recipe', ({ heading, effort, safe, unsafe }) => {
  test(`passes with ${safe}`, () => {
    const { status, output } = runRecipe(heading, effort)
    expect(status, output).toBe(0)
    expect(output).not.toMatch(/the (setup left|workload left|checker accepts)/)
  })

  test(`fails with ${unsafe}`, () => {
    const { status, output } = runRecipe(heading, effort, [safe, unsafe])
    expect(status, output).toBe(1)
  })
})
