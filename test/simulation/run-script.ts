import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import typescript from 'typescript'

/** Replaces `find`, which occurs exactly once in `src/file`. */
export type SourceEdit = readonly [file: string, find: string, replace: string]

/** Runs `scripts/simulate` on the built package, with `edits` applied in memory. Returns all its output. */
export function runSimulationScript(
  args: readonly string[],
  edits: readonly SourceEdit[] = [],
): Promise<string> {
  const env = { ...process.env, HOLDFAST_MODULES: JSON.stringify(compileEdits(edits)) }
  const command = ['--import', './test/simulation/replace-modules.mjs', 'scripts/simulate/main.mjs', ...args]
  return new Promise((resolve) =>
    execFile(process.execPath, command, { env }, (_, stdout, stderr) => resolve(stdout + stderr)),
  )
}

function compileEdits(edits: readonly SourceEdit[]): string[][] {
  const sources = new Map<string, string>()
  for (const [file, find, replace] of edits)
    sources.set(file, (sources.get(file) ?? readFileSync(`src/${file}`, 'utf8')).split(find).join(replace))
  const compilerOptions = {
    target: typescript.ScriptTarget.ES2022,
    module: typescript.ModuleKind.ESNext,
    rewriteRelativeImportExtensions: true,
  }
  return [...sources].map(([file, source]) => [
    `/dist/src/${file.replace(/\.ts$/, '.js')}`,
    typescript.transpileModule(source, { compilerOptions }).outputText,
  ])
}
