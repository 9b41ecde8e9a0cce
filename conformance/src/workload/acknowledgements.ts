/** Judges whether the output of a workload shows when each of its writes was acknowledged. */
import { IncompleteError } from '../core/incomplete-error.ts'

/** One write to standard output. */
export interface Print {
  readonly thread: number
  readonly bytes: Buffer
  /** The number of changes and syncs of the data before it. */
  readonly step: number
}

/** Output that arrived at once. */
interface Burst {
  readonly prints: Print[]
  /** The changes and syncs since the previous burst. */
  readonly steps: number
}

/** A process that ends with fewer lines is taken to report one operation, as `git commit` does. */
const minBufferedLines = 5
const minBufferBytes = 1024

export const printRemedy =
  'Print one line to standard output after each acknowledged write, and flush it at once ' +
  '(fflush, python3 -u, or stdbuf -oL)'

/**
 * A buffer delivers acknowledgements late, and so hides the crash states in which they are not durable yet.
 *
 * @param lastStep The number of changes and syncs in the whole workload.
 * @returns Warnings about output that is weak evidence.
 * @throws {IncompleteError} If the output is no evidence.
 */
export function judgeAcknowledgements(prints: readonly Print[], lastStep: number): string[] {
  if (prints.length === 0)
    throw new IncompleteError(`the workload printed no acknowledgement. ${printRemedy}`)
  const bursts = groupBursts(prints, lastStep)
  const lines = sum(bursts, countLines)
  const lastPrints = new Map(prints.map((print) => [print.thread, print]))
  const isLast = (print: Print): boolean => lastPrints.get(print.thread) === print
  const buffered = bursts.filter((burst) => {
    const count = countLines(burst)
    const isAtExit = burst.prints.some(isLast)
    const isLarge = count >= minBufferedLines || (count > 1 && 2 * count > lines)
    return burst.prints.some(isFullBuffer) || (isAtExit && isLarge)
  })
  const bufferedLines = sum(buffered, countLines)
  if (2 * bufferedLines <= lines) {
    if (bursts.length === 1) return [`the workload acknowledged only once. ${printRemedy}`]
    // These may be short reports or short buffers.
    const finalWrites = bursts.flatMap((burst) => burst.prints).filter(isLast)
    const finalCounts = finalWrites.map((print) => countLines({ prints: [print] }))
    const finalLines = sum(finalCounts, (count) => (count > 1 ? count : 0))
    if (2 * finalLines <= lines) return []
    return [
      `${finalLines} of the workload's ${lines} lines of output arrived in groups as its processes ended, ` +
        `so they may have been buffered. ${printRemedy}`,
    ]
  }
  const problem =
    `${bufferedLines} of the workload's ${lines} lines of output arrived in blocks or at the end, ` +
    `so their acknowledgements were not seen. ${printRemedy}`
  // A long summary after timely acknowledgements has most of the lines, but follows few of the changes.
  if (2 * sum(buffered, ({ steps }) => steps) <= sum(bursts, ({ steps }) => steps)) return [problem]
  throw new IncompleteError(problem)
}

/**
 * Groups the output into bursts. Output before the first change to the data is dropped, and all output after
 * the last change forms one burst. Every print in between is a burst of its own, even if no change separates
 * it from the previous one: the program may be buffering its data and not its output.
 */
function groupBursts(prints: readonly Print[], lastStep: number): Burst[] {
  const bursts: Burst[] = []
  let step = 0
  for (const print of prints) {
    if (print.step > step || (step > 0 && step < lastStep))
      bursts.push({ prints: [], steps: print.step - step })
    bursts.at(-1)?.prints.push(print)
    step = print.step
  }
  return bursts
}

/** In text without any line break, each word counts as a line. */
function countLines({ prints }: Pick<Burst, 'prints'>): number {
  const text = Buffer.concat(prints.map(({ bytes }) => bytes)).toString('latin1')
  return text.split(text.includes('\n') ? '\n' : /[\s\0,;]/).filter(Boolean).length
}

/** The size of a buffer is a power of two. Some runtimes flush it at the nearest line break. */
function isFullBuffer({ bytes }: Print): boolean {
  const lines = bytes.toString('latin1').split('\n')
  const longest = lines.reduce((length, line) => Math.max(length, line.length + 1), 0)
  const bufferBytes = 2 ** Math.round(Math.log2(bytes.length))
  return (
    bufferBytes >= minBufferBytes &&
    lines.length > minBufferedLines &&
    Math.abs(bytes.length - bufferBytes) <= longest
  )
}

const sum = <T>(items: readonly T[], measure: (item: T) => number): number =>
  items.reduce((total, item) => total + measure(item), 0)
