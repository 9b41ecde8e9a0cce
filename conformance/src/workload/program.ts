/** An unmodified program, as shell commands that each run in a temporary working directory. */
export interface Program {
  readonly setup?: string | undefined
  readonly workload: string
  readonly check: string
  /** The absolute paths of further data directories. */
  readonly dataDirectories?: readonly string[] | undefined
  /** The names of files and directories that need not survive a power failure. */
  readonly volatileFiles?: readonly string[] | undefined
}
