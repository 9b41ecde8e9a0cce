import { execFileSync } from 'node:child_process'
import { crashTest, projectPath } from './command.ts'

/** The interpreter itself, because version managers wrap it in slow shell scripts. */
export const python = `${String(execFileSync('python3', ['-c', 'import sys; print(sys.executable)'])).trim()} -S`

/** Returns the command of a segmented log with the named bugs. */
export const store = (bugs = ''): string =>
  `${python} '${projectPath('conformance/test/stores/planted-segments.py')}' ${bugs}`

export const powerLoss = (bugs: string, ...args: string[]) =>
  crashTest(['--command', store(bugs), '--fault', 'power-loss', '--effort', '0.04', ...args])
