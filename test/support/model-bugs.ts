/** Plants a bug in the sources that the model tests load. */
import assert from 'node:assert/strict'
import type { Plugin } from 'vitest/config'
import { applyEdits, type SourceEdit } from './mutation.ts'

/** By name. `test` is the file and the name of the property that must fail. */
export type ModelBugs = Readonly<
  Record<string, readonly [test: readonly [file: string, name: string], ...SourceEdit]>
>

export function plantBug(bugs: ModelBugs, name: string | undefined): Plugin {
  return {
    name: 'plant-bug',
    enforce: 'pre',
    transform(_, id) {
      if (name === undefined) return undefined
      const [, ...edit] = bugs[name] ?? assert.fail(`Unknown bug "${name}"`)
      return id.endsWith(`/${edit[0]}`) ? applyEdits([edit]).get(edit[0]) : undefined
    },
  }
}
