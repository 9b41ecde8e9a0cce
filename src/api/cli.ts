/**
 * The commands `inspect`, `verify` and `dump`, for the program of an engine. Start with {@link runCommandLine}.
 *
 * **Unstable:** any release may change this entry point.
 * @module holdfast/cli
 */
export { type CommandLineOptions, runCommandLine, type ToolCommand } from '../cli/command-line.ts'
export type { Decoder } from '../cli/decoder.ts'
export { CliUsageError, InconclusiveError } from '../cli/errors.ts'
export { type ExitCode, exitCodes } from '../cli/exit-codes.ts'
export type {
  EngineRecords,
  EngineRecovery,
  FileCheck,
  PositionedEntry,
  StoredNode,
  ToolExtension,
} from '../cli/extension.ts'
export type { Progress } from '../cli/progress.ts'
export type { InspectedState, Item, ReportFields } from '../cli/stores/store.ts'
