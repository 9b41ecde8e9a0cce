/** What a run has found, for people and for programs. */
import { writeHtml } from './html.ts'
import { writeJunit } from './junit.ts'
import type { Writer } from './row.ts'

export { type Failure, type Host, isBad, type Row, type Writer } from './row.ts'
export { rowLine, sum, summarizeModes } from './text.ts'
export { tellFailure } from './verdict.ts'

/** Reports that are written to a file, by their names. */
export const writers: Readonly<Record<'junit' | 'json' | 'html', Writer>> = {
  junit: writeJunit,
  json: (rows, host) => `${JSON.stringify({ schema: 2, host, rows }, undefined, 2)}\n`,
  html: writeHtml,
}
