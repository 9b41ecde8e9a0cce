/** Plants bugs in Holdfast's source as it is loaded. Every `planted-bugs.ts` describes its bugs as such edits. */
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'

/** Replaces `find`, which occurs exactly once in `file`, a path in the repository. */
export type SourceEdit = readonly [file: string, find: string, replace: string]

/** Returns the edited text of each file, keyed by its path. */
export function applyEdits(edits: readonly SourceEdit[]): Map<string, string> {
  const sources = new Map<string, string>()
  for (const [file, find, replace] of edits) {
    const source = sources.get(file) ?? readFileSync(new URL(`../../${file}`, import.meta.url), 'utf8')
    const parts = source.split(find)
    assert.equal(parts.length, 2, `${file} must contain this exactly once: ${find}`)
    sources.set(file, parts.join(replace))
  }
  return sources
}

/** Returns the options and the environment with which Node applies `edits` to the built package, in memory. */
export async function nodeWithEdits(
  edits: readonly SourceEdit[],
): Promise<{ options: string[]; env: NodeJS.ProcessEnv }> {
  // Load the compiler late, because vitest.config.ts imports this module.
  const { default: typescript } = await import('typescript')
  const compilerOptions = {
    target: typescript.ScriptTarget.ESNext,
    module: typescript.ModuleKind.ESNext,
    rewriteRelativeImportExtensions: true,
  }
  const modules = Array.from(applyEdits(edits), ([file, source]) => {
    const built = file.replace(/^(cluster\/)?/, '$&dist/').replace(/\.ts$/, '.js')
    // Otherwise the loader would replace nothing, for example if the build were bundled.
    assert(existsSync(new URL(`../../${built}`, import.meta.url)), `The build has no module ${built}`)
    return [`/${built}`, typescript.transpileModule(source, { compilerOptions }).outputText]
  })
  const env = { ...process.env, HOLDFAST_MODULES: JSON.stringify(modules) }
  return { options: ['--import', './test/support/replace-modules.mjs'], env }
}

/** Runs a script on the built package, with `edits` applied. Returns all its output. */
export async function runWithEdits(
  script: string,
  args: readonly string[],
  edits: readonly SourceEdit[] = [],
): Promise<string> {
  const { options, env } = await nodeWithEdits(edits)
  return await new Promise((resolve) =>
    execFile(process.execPath, [...options, script, ...args], { env }, (_, stdout, stderr) =>
      resolve(stdout + stderr),
    ),
  )
}
