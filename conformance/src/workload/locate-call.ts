/** Runs the workload once more, to find out where it makes one system call. */
import { join } from 'node:path'
import type { WantedCall } from '../trace/call-position.ts'
import { storeName } from '../trace/disk-image.ts'
import type { Frame } from '../trace/frames.ts'
import { readNativeFrames, stackTracer } from '../trace/native-stacks.ts'
import type { Program } from './program.ts'
import { listVolatileFiles, type RecordedWorkload, runSetup } from './record-workload.ts'
import { runShell } from './shell.ts'
import { withTraceFile } from './trace-file.ts'
import { withWorkspace } from './workspace.ts'

export function locateInWorkload(
  program: Program,
  { layout: { mounts }, afterSetup: disk }: RecordedWorkload,
  position: WantedCall,
): Promise<Frame[]> {
  const volatileFiles = listVolatileFiles(program)
  return withWorkspace(mounts, ({ root }) =>
    withTraceFile(async (path) => {
      await runSetup(program, root)
      await runShell(program.workload, { role: 'workload', root, tracer: stackTracer(position, path) })
      const workingDirectory = join(root, storeName)
      return await readNativeFrames(position, path, { root, mounts, disk, volatileFiles, workingDirectory })
    }),
  )
}
