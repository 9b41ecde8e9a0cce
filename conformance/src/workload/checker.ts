/** Runs a program's checker on states of its disk. */
import { chmodSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { DiskState } from 'holdfast/internal/disk'
import { AdapterError } from '../adapters/index.ts'
import { IncompleteError } from '../core/incomplete-error.ts'
import { quoteWord } from '../core/terminal.ts'
import { saveDisk, storeName } from '../trace/disk-image.ts'
import { Layout } from '../trace/layout.ts'
import { applyPermissions } from '../trace/permissions.ts'
import { processCalls } from '../trace/process-table.ts'
import { fileCalls, straceCommand } from '../trace/strace.ts'
import { syscallEffects } from '../trace/syscall-replayer.ts'
import { parseTracedBytes } from '../trace/traced-call.ts'
import { describeOutsideData, lookupCalls, OutsideEffects } from './outside-effects.ts'
import type { RecordedWorkload } from './record-workload.ts'
import { idleTracer, runShell, type ShellFailure } from './shell.ts'
import { readTrace, withTraceFile } from './trace-file.ts'
import { outputName, withWorkspace, writeOutput } from './workspace.ts'

/** What a traced run of the checker showed. */
interface Observation {
  readonly failure: ShellFailure | undefined
  /** The paths and ports that it used outside its workspace. */
  readonly resources: readonly string[]
  /** Whether it tried to use the directory in which the workload ran. */
  readonly usesWorkloadRoot: boolean
}

const tracedCalls = [
  ...fileCalls.filter((name) => syscallEffects.get(name) !== 'read'),
  ...processCalls,
  ...lookupCalls,
  'bind',
]

export class Checker {
  readonly #command: string
  readonly #workload: RecordedWorkload
  /** Set if the checker must run where the workload did, because the data contains absolute paths. */
  #fixedRoot: string | undefined
  #isIsolated = false

  private constructor(command: string, workload: RecordedWorkload) {
    this.#command = command
    this.#workload = workload
  }

  /**
   * Learns what the checker needs, by tracing it on the state without a crash.
   *
   * @throws {AdapterError} If it rejects that state.
   * @throws {IncompleteError} If it depends on a change outside the data directories.
   */
  static async prepare(command: string, workload: RecordedWorkload): Promise<Checker> {
    const checker = new Checker(command, workload)
    if (workload.mentionsRoot) checker.#fixedRoot = workload.layout.root
    let first = await checker.#observe()
    if (!workload.mentionsRoot && (first.failure !== undefined || first.usesWorkloadRoot)) {
      checker.#fixedRoot = workload.layout.root
      first = await checker.#observe()
    }
    requireAcceptance(first)
    if (checker.#fixedRoot !== undefined || workload.layout.mounts.size > 0) return checker
    // A second run tells fixed names and ports from random ones.
    const second = first.resources.length > 0 ? await checker.#observe() : first
    requireAcceptance(second)
    checker.#isIsolated = !second.resources.some((resource) => first.resources.includes(resource))
    return checker
  }

  /** Whether several checks may run at once. */
  get isIsolated(): boolean {
    return this.#isIsolated
  }

  /** Returns how the checker failed, if it did. */
  check(disk: DiskState, printed: Buffer): Promise<ShellFailure | undefined> {
    return this.#withState(disk, printed, ({ root }) => this.#run(root, idleTracer))
  }

  /** Saves a state in the empty directory `root`, with a script that runs the checker on it. */
  keep(disk: DiskState, printed: Buffer, root: string): void {
    const fixedRoot = this.#fixedRoot
    chmodSync(root, 0o755)
    this.#save(disk, printed, new Layout(root))
    const copies = [...this.#workload.layout.mounts]
    if (fixedRoot !== undefined) copies.push(['.', fixedRoot])
    const script = [
      '#!/bin/sh',
      '# Runs the checker on this crash state. The checker may change the files.',
      'set -e',
      'cd "$(dirname "$0")"',
      ...copies.flatMap(([name, path]) => [
        `mkdir -p ${quoteWord(path)}`,
        `[ -z "$(ls -A ${quoteWord(path)})" ] || { echo ${quoteWord(`${path} must be empty`)} >&2; exit 2; }`,
        `cp -a ${name}/. ${quoteWord(path)}`,
      ]),
      ...(fixedRoot === undefined ? [] : [`cd ${quoteWord(fixedRoot)}`]),
      `export HOLDFAST_OUTPUT="$PWD/${outputName}"`,
      `cd ${storeName}`,
      `exec /bin/sh -c ${quoteWord(this.#command)} <"$HOLDFAST_OUTPUT"`,
    ]
    writeFileSync(join(root, 'check.sh'), `${script.join('\n')}\n`, { mode: 0o755 })
  }

  #observe(): Promise<Observation> {
    const { atEnd, output, layout: workloadLayout } = this.#workload
    return this.#withState(atEnd, output, (layout) =>
      withTraceFile(async (tracePath) => {
        // Only paths matter here, and strace never shortens those.
        const failure = await this.#run(layout.root, straceCommand(tracedCalls, tracePath, ['-s', '0']))
        const outside = new OutsideEffects(layout)
        let usesWorkloadRoot = false
        await readTrace(tracePath, (call) => {
          outside.apply(call)
          usesWorkloadRoot ||= parseTracedBytes(call.args.join()).includes(workloadLayout.root)
        })
        const markers = outside.findConsulted(this.#workload.outsideMarkers)
        if (markers.length > 0)
          throw new IncompleteError(describeOutsideData(markers, this.#workload.outsideMarkers))
        return { failure, resources: outside.listResources(), usesWorkloadRoot }
      }),
    )
  }

  async #run(root: string, tracer: readonly string[]): Promise<ShellFailure | undefined> {
    return (await runShell(this.#command, { role: 'checker', root, tracer })).failure
  }

  #withState<T>(disk: DiskState, printed: Buffer, body: (layout: Layout) => Promise<T>): Promise<T> {
    const saveAndRun = (layout: Layout): Promise<T> => {
      this.#save(disk, printed, layout)
      return body(layout)
    }
    return withWorkspace(this.#workload.layout.mounts, saveAndRun, this.#fixedRoot)
  }

  #save(disk: DiskState, printed: Buffer, layout: Layout): void {
    saveDisk(disk, layout.root, layout.mounts)
    writeOutput(layout.root, printed)
    // Children come first, because the mode of a directory may deny access to them.
    for (const { path, node } of [...disk.paths()].reverse()) {
      const permissions = this.#workload.permissions.get(disk, node)
      if (permissions !== undefined) applyPermissions(layout.toReal(path), permissions)
    }
  }
}

function requireAcceptance({ failure }: Observation): void {
  if (failure !== undefined)
    throw new AdapterError(
      `Even without a crash, the checker ${failure.text}\nCommands run in a new directory, so use absolute paths`,
    )
}
