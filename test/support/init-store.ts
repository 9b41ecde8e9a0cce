import { existsSync } from 'node:fs'
import { openLog } from '../../src/storage/log/index.ts'

/** Does what `holdfast init` does, unless the directory exists. Returns the directory. */
export function initStore(directory: string): string {
  if (!existsSync(directory)) openLog(directory, { create: true }).close()
  return directory
}
