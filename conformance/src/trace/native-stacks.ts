/** Takes the stacks of a few kinds of system call with `strace -k`. Each stack costs milliseconds. */
import { createReadStream } from 'node:fs'
import { readLines } from '../core/processes.ts'
import {
  type CallPosition,
  type CallWithStack,
  findStack,
  listComparedNames,
  shapeOf,
  type WantedCall,
} from './call-position.ts'
import { type Frame, parseNativeFrames } from './frames.ts'
import { refuseRings, straceCommand } from './strace.ts'
import { SyscallReplayer, type SyscallReplayerOptions } from './syscall-replayer.ts'
import { CallReader, decodeTraceLine } from './traced-call.ts'

/** Returns a command prefix that writes to `tracePath`. */
export const stackTracer = (
  position: CallPosition,
  tracePath: string,
  extra: readonly string[] = [],
): string[] =>
  straceCommand([...listComparedNames(position), 'io_uring_setup'], tracePath, [
    '-k',
    ...refuseRings,
    ...extra,
  ])

export async function readNativeFrames(
  position: WantedCall,
  tracePath: string,
  options: SyscallReplayerOptions,
): Promise<Frame[]> {
  const [reader, replayer] = [new CallReader(), new SyscallReplayer(options)]
  const calls: CallWithStack[] = []
  // strace prints a stack below the line that ends its call.
  let stack: string[] = []
  for await (const line of readLines(createReadStream(tracePath), decodeTraceLine)) {
    if (line.startsWith(' > ')) {
      stack.push(line)
      continue
    }
    stack = []
    const call = reader.parse(line)
    if (call?.result === undefined) continue
    const path = replayer.pathOf(call)
    if (path !== undefined) calls.push({ ...shapeOf(call, path), stack })
  }
  return parseNativeFrames(findStack(position, calls))
}
