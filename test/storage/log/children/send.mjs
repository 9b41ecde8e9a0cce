/** Reports to the parent process by synchronously writing JSON lines to stdout. */
import { writeSync } from 'node:fs'

export function send(message) {
  writeSync(1, `${JSON.stringify(message)}\n`)
}

/** Returns the structured fields of an error, without its message. */
export function errorFields(error) {
  const { name, reason, inDoubt } = error
  return { name, reason, inDoubt }
}
