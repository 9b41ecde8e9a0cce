/** Checks the stored data against the bounds, including entries that normal reads cannot reach. */
import { CompactedError, CorruptionError, FormatVersionError, messageOf } from '../../base/index.ts'
import type { LogBackend } from './backend.ts'
import { boundsEqual, isValidBounds, type LogBounds } from './bounds.ts'
import type { AuditFinding } from './log-store.ts'

const indexesPerBatch = 1024
/** Limit on findings, because a store that lost all its entries would produce one per index. */
const maxFindings = 1000

/** @param durable The bounds that the backend is expected to hold. */
export function auditLog(backend: LogBackend, durable: LogBounds): AuditFinding[] {
  const findings: AuditFinding[] = [...auditBounds(backend, durable), ...backend.auditKeys()]
  let expected = durable.denseFrom
  for (const index of storedIndexes(backend)) {
    if (findings.length >= maxFindings) return findings
    for (; expected < Math.min(index, durable.end) && findings.length < maxFindings; expected++) {
      findings.push({ kind: 'missing', index: expected })
    }
    if (index >= durable.denseFrom) expected = index + 1
    if (index >= durable.end) findings.push({ kind: 'beyondTail', index })
    const detail = describeReadError(() => backend.entriesFrom(index, index + 1))
    if (detail !== undefined) findings.push({ kind: 'corrupt', index, detail: detail })
  }
  for (; expected < durable.end && findings.length < maxFindings; expected++) {
    findings.push({ kind: 'missing', index: expected })
  }
  return findings
}

function auditBounds(backend: LogBackend, durable: LogBounds): AuditFinding[] {
  let stored: LogBounds
  try {
    stored = backend.loadBounds()
  } catch (error) {
    return [{ kind: 'bounds', detail: messageOf(error) }]
  }
  if (!isValidBounds(stored)) return [{ kind: 'bounds', detail: `invalid bounds ${JSON.stringify(stored)}` }]
  if (boundsEqual(stored, durable)) return []
  return [{ kind: 'bounds', detail: `expected ${JSON.stringify(durable)}, found ${JSON.stringify(stored)}` }]
}

function* storedIndexes(backend: LogBackend): Iterable<number> {
  let from = 0
  for (;;) {
    const batch = backend.storedIndexes(from, Number.MAX_SAFE_INTEGER, indexesPerBatch)
    yield* batch
    const last = batch.at(-1)
    if (last === undefined || batch.length < indexesPerBatch) return
    from = last + 1
  }
}

/** Runs `read`, and returns the error message if the stored data is corrupt or has an unsupported format. */
export function describeReadError(read: () => unknown): string | undefined {
  try {
    read()
    return undefined
  } catch (error) {
    if (error instanceof CorruptionError || error instanceof FormatVersionError) return error.message
    // In a view, this means that the owner has trimmed the log concurrently.
    if (error instanceof CompactedError) return undefined
    throw error
  }
}
