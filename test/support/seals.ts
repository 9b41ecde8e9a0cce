/** Erases, damages and forges the indexes in the seals of a journal that is not open. */
import type { Draw } from '../../conformance/src/core/draw.ts'
import { compareBytes } from '../../src/base/codec/index.ts'
import { type Path, readFileSync, writeFullySync } from '../../src/base/files/index.ts'
import { findJournal } from '../../src/storage/journal/index.ts'
import {
  readRecordBody,
  readRecordHeader,
  recordBytes,
  recordHeaderBytes,
  wrapSegment,
  writeRecordHeader,
} from '../../src/storage/journal/record.ts'
import { segmentName, segmentSeed } from '../../src/storage/journal/segment-header.ts'

export type LogKind = 'log' | 'shared journal'

/** The size of a row, and the offsets of its 32-bit fields. The first field of each row is a 64-bit float. */
const layouts = {
  log: { rowBytes: 12, integers: [8] },
  'shared journal': { rowBytes: 32, integers: [8, 12, 16, 20, 26] },
} as const

export interface Seal {
  readonly sequence: number
  readonly file: Path
  readonly offset: number
  /** The rows of its index. Empty if the seal is not intact. */
  readonly rows: Buffer[]
  /** Writes a seal with valid checksums. Rows that do not fit into the file are left out. */
  write(rows: readonly Buffer[]): void
  erase(): void
}

/** Returns the seals of the segments that exist and are listed in the tail. */
export function sealsOf(directory: Path, kind: LogKind): Seal[] {
  const { journalId, segmentSummary, older } = findJournal(directory, { log: directory.absolute, kind })
  const { rowBytes } = layouts[kind]
  return [...segmentSummary.sealed].flatMap(([sequence, { end: offset }]) => {
    if (!older.includes(sequence)) return []
    const file = directory.join(segmentName(sequence))
    const image = wrapSegment(Buffer.from(readFileSync(file)), segmentSeed({ journalId, sequence }))
    // The reserve may have begun to shrink an obsolete segment.
    if (offset + recordHeaderBytes > image.bytes.length) return []
    const header = readRecordHeader(image, offset)
    const body = (header && readRecordBody(image, header)) ?? Buffer.of()
    const rows = Array.from({ length: Math.floor(body.length / rowBytes) }, (_, row) =>
      Buffer.from(body.subarray(row * rowBytes, (row + 1) * rowBytes)),
    )
    const store = (bytes: Uint8Array) => file.withFile('write', (open) => writeFullySync(open, bytes, offset))
    const write = (forged: readonly Buffer[]): void => {
      const fitting = [...forged]
      while (offset + recordBytes(Buffer.concat(fitting).length) > image.bytes.length) fitting.shift()
      const bodyBytes = Buffer.concat(fitting).copy(image.bytes, offset + recordHeaderBytes)
      const seal = { offset, bodyBytes, durableBefore: offset, role: 'seal', startsCommit: false } as const
      store(image.bytes.subarray(offset, writeRecordHeader(image, seal)))
    }
    return { sequence, file, offset, rows, write, erase: () => store(Buffer.alloc(recordHeaderBytes)) }
  })
}

/** Returns wrong rows for `seal`, as a bug in the writer could leave them. */
function forgeRows(seal: Seal, seals: readonly Seal[], kind: LogKind, draw: Draw): Buffer[] {
  const rows: Buffer[] = seal.rows.map((row) => Buffer.from(row))
  const pick = <T>(items: readonly T[]): T => items[draw.below(items.length)] as T
  const row = pick(rows)
  // The closer the other row is in its indexes or its log, the less an exchange stands out.
  const agreeingIn = (from: number, to: number) =>
    rows.filter((each) => each !== row && compareBytes(each.subarray(from, to), row.subarray(from, to)) === 0)
  const [sameIndexes, sameLog] = [agreeingIn(0, 12), agreeingIn(20, 32)]
  const other = pick(pick([rows, sameIndexes, sameLog].filter(({ length }) => length > 0)))
  const foreign = pick(pick(seals.filter(({ rows }) => rows.length > 0)).rows)
  const field = pick(layouts[kind].integers)
  const shift = (of: Buffer, by: number) => of.writeDoubleLE(of.readDoubleLE() + by)
  /** Gives `target` the entries of `source`, and keeps its place in the segment. */
  const relabel = (target: Buffer, source: Buffer): void => {
    source.copy(target, 0, 0, kind === 'log' ? 8 : 12)
    if (kind === 'shared journal') source.copy(target, 20, 20)
  }
  const exchange = (): void => {
    const original = Buffer.from(row)
    relabel(row, other)
    relabel(other, original)
  }
  /** Gives the last entry of a record to the next record of its log. */
  const moveBoundary = (): void => {
    const next = sameLog.find((each) => rows.indexOf(each) > rows.indexOf(row))
    if (next === undefined) return
    shift(next, -1)
    if (kind === 'log') return
    row.writeUInt32LE((row.readUInt32LE(8) - 1) >>> 0, 8)
    next.writeUInt32LE((next.readUInt32LE(8) + 1) >>> 0, 8)
  }
  const forgeries = [
    () => rows.splice(rows.indexOf(row), 1),
    () => rows.splice(draw.below(rows.length), 0, draw.pick([row, foreign])),
    () => rows.splice(0, rows.length, ...pick(seals).rows),
    () => rows.reverse(),
    () => rows.push(Buffer.alloc(draw.between(1, 11))),
    () => shift(row, -1),
    () => shift(row, 1),
    () => shift(row, draw.pick([1000, 0.5, Number.NaN])),
    () => row.writeUInt32LE((row.readUInt32LE(field) + draw.pick([-8, -1, 1, 8, 2 ** 31])) >>> 0, field),
    () => row.writeUInt32LE(draw.pick([0, other.readUInt32LE(field)]), field),
    () => relabel(row, foreign),
    exchange,
    exchange,
    exchange,
    moveBoundary,
    moveBoundary,
    () => {
      const by = draw.pick([-1, 1])
      for (const each of rows) shift(each, by)
    },
  ]
  for (let count = draw.pick([1, 1, 1, 3]); count > 0 && rows.includes(row); count--) {
    pick(forgeries)()
    if (rows.some(({ length }) => length !== row.length)) break
  }
  return rows
}

/**
 * Erases or damages some seals, and forges one. Earlier forgeries are erased, because two indexes that are wrong in
 * matching ways are beyond what an open can detect.
 *
 * @param forged The segments that may have a forged index. It is updated.
 */
export function tamperWithSeals(
  directory: Path,
  kind: LogKind,
  draw: Draw,
  forged = new Set<number>(),
): void {
  const seals = sealsOf(directory, kind)
  const indexed = seals.filter(({ rows }) => rows.length > 0)
  const lossRate = draw.pick([0, 0, 1, 4])
  for (const seal of seals) {
    const { sequence, file, offset, rows } = seal
    if (forged.has(sequence)) seal.erase()
    else if (draw.below(4) >= lossRate) continue
    else if (draw.below(2) === 0) seal.erase()
    else {
      const at = offset + draw.below(recordHeaderBytes + Buffer.concat(rows).length)
      const byte = readFileSync(file, at, at + 1).readUInt8() ^ (1 << draw.below(8))
      file.withFile('write', (open) => writeFullySync(open, Buffer.of(byte), at))
    }
  }
  const victim = indexed[draw.below(indexed.length + 1)]
  if (victim === undefined) return
  victim.write(forgeRows(victim, seals, kind, draw))
  forged.add(victim.sequence)
}
