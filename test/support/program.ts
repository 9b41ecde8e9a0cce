/** Runs a TypeScript program in a child process, on the built package. */
import { type ChildProcess, spawn } from 'node:child_process'
import { symlinkSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { newProject, read, root } from './document-examples.ts'
import { nodeWithEdits, type SourceEdit } from './mutation.ts'

export interface Program {
  /**
   * Descriptors 0 to 3 are pipes. The last one is free of whatever a native library prints.
   * @param prefix A wrapper command for `node`, such as `['strace', '-f']`.
   */
  spawn(args: readonly string[], prefix?: readonly string[]): ChildProcess
}

/** Copies the files of one directory, the first of which is the program. `edits` change Holdfast's source. */
export async function prepareProgram(
  files: readonly [string, ...string[]],
  edits: readonly SourceEdit[] = [],
): Promise<Program> {
  const project = newProject()
  symlinkSync(join(root, 'node_modules/lmdb'), join(project, 'node_modules/lmdb'))
  const copyOf = (file: string): string => join(project, basename(file))
  for (const file of files) writeFileSync(copyOf(file), read(file))
  const { options, env } = await nodeWithEdits(edits)
  return {
    spawn(args, prefix = []) {
      const [command = '', ...rest] = [...prefix, process.execPath, ...options, copyOf(files[0]), ...args]
      return spawn(command, rest, { env, stdio: Array(4).fill('pipe') })
    },
  }
}
