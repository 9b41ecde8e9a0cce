/**
 * Corrupts the files of a closed store. When reopened, the store must either return the original data or
 * report an error. It must not return wrong data or crash the process.
 */

import type { DiskState } from 'holdfast/internal/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { Draw, recorded, type Source, type StepChoices, seeded } from '../core/draw.ts'
import { drawSteps } from '../core/draw-steps.ts'
import { Oracle } from '../core/oracle.ts'
import type { AnySubject } from '../core/subject.ts'
import { otherStep, toTraceSteps } from '../core/trace-steps.ts'
import { blameCorruption } from '../diagnosis/causes.ts'
import { childProcessSkipReason, runInChild } from '../recording/storage-process.ts'
import type { Target } from '../recording/target.ts'
import { storeName } from '../trace/disk-image.ts'
import { maskNumbers } from '../trace/file-roles.ts'
import { checkRecovery } from './check-recovery.ts'
import type { FaultMode, Trial } from './fault-mode.ts'

const histories = 4
const corruptionsPerHistory = 50
const pageBytes = 4096

/** These indicate missing validation rather than detected corruption. An adapter appends the message. */
const programmingError =
  /^(TypeError|RangeError|ReferenceError|SyntaxError|AdapterError)\b|exited with (SIG|.*panic)/

interface ClosedStore {
  readonly target: Target
  readonly subject: AnySubject
  readonly steps: readonly StepChoices[]
  readonly oracle: Oracle
  readonly disk: DiskState
}

async function runAndClose(target: Target, steps: readonly StepChoices[]): Promise<ClosedStore> {
  const subject = await loadSubject(target.kind, target.adapterUrl)
  return { target, subject, steps, ...(await runInChild(target, steps)) }
}

interface Corruption {
  readonly action: 'flip' | 'truncate' | 'zero' | 'delete' | 'swap'
  readonly paths: readonly string[]
  readonly text: string
  /** The disk after it. */
  readonly disk: DiskState
}

/** Applies one random corruption, unless the store has no file for it. */
function corrupt(disk: DiskState, draw: Draw): Corruption | undefined {
  const files = [...disk.paths()].filter(({ node }) => (disk.contentOf(node)?.size ?? 0) > 0)
  const file = files[draw.below(files.length)]
  const content = file && disk.contentOf(file.node)
  if (file === undefined || content === undefined) return undefined
  const { path, node } = file
  // Bias the offset towards the start of the file, because a uniform choice would rarely hit a header.
  const offset = draw.below(Math.min(content.size, draw.pick([content.size, 65_536, pageBytes, 64])))
  const action = draw.weighted({ flip: 8, truncate: 2, zero: 2, delete: 1, swap: 1 })
  const describe = (details: string) => ({ action, paths: [path], text: `${action} ${details}` })
  if (action === 'flip') {
    const bit = draw.below(8)
    const byte = Buffer.of((content.read(offset, 1)[0] ?? 0) ^ (1 << bit))
    return { ...describe(`bit ${bit} of byte ${offset} in ${path}`), disk: disk.write(node, offset, byte) }
  }
  if (action === 'truncate')
    return { ...describe(`${path} to ${offset} bytes`), disk: disk.resize(node, offset) }
  if (action === 'zero') {
    const from = offset - (offset % pageBytes)
    const zeros = Buffer.alloc(Math.min(pageBytes, content.size - from))
    return {
      ...describe(`${zeros.length} bytes at offset ${from} in ${path}`),
      disk: disk.write(node, from, zeros),
    }
  }
  const other = files[draw.below(files.length)]
  // Never delete the only file, because an empty directory is indistinguishable from a new store.
  if (action === 'delete' && files.length > 1)
    return { ...describe(path), disk: disk.setName(file.directory, file.name, undefined) }
  if (action === 'delete' || other === undefined) return undefined
  const swapped = disk
    .setName(file.directory, file.name, other.node)
    .setName(other.directory, other.name, node)
  return { ...describe(`${path} and ${other.path}`), paths: [path, other.path], disk: swapped }
}

async function checkCorruption(
  { target, subject, steps, oracle, disk }: ClosedStore,
  source: Source,
): Promise<Trial> {
  const draw = new Draw(source)
  const corruption = corrupt(disk, draw)
  const trial = {
    steps,
    faultParams: draw.choices,
    trace: [],
    violation: undefined,
    counts: { corruptions: 1 },
  }
  if (corruption === undefined || corruption.disk.hash() === disk.hash()) return { ...trial, counts: {} }
  const { action, paths, text, disk: corrupted } = corruption
  const before = new Oracle(subject, oracle.state)
  const callSeed = draw.below(1_000)
  const { violation, trace, error, recheckReused } = await checkRecovery(target, corrupted, before, callSeed)
  const isDetected = error !== undefined && !programmingError.test(error.name) && !violation?.isHang
  if (violation === undefined || isDetected) return trial
  const history = toTraceSteps(oracle.events)
  const control = violation.isHang ? undefined : await checkRecovery(target, disk, before, callSeed)
  if (control?.violation !== undefined)
    return {
      ...trial,
      violation: control.violation,
      disk,
      trace: [...history, otherStep('restart'), ...control.trace],
    }
  const file = maskNumbers(paths.find((path) => path.startsWith(`${storeName}/`)) ?? '')
  return {
    ...trial,
    violation,
    disk: corrupted,
    ...blameCorruption(violation, action, file),
    trace: [...history, otherStep(text), otherStep('restart'), ...trace],
    recheck: () => checkRecovery(target, corrupted, before, callSeed),
    recheckReused,
    // The control has shown that the files were intact before.
    needsNoRerun: true,
  }
}

export const corruptionMode: FaultMode = {
  name: 'corruption',
  requiredCounts: ['corruptions'],
  plan: { counter: 'corruptions', checks: histories * corruptionsPerHistory },
  shrinkAttempts: 10,
  async skipReason(target) {
    const { detectsCorruption } = await loadAdapter(target.adapterUrl)
    return detectsCorruption
      ? await childProcessSkipReason(target)
      : 'the store does not promise to detect corruption (see detectsCorruption)'
  },
  async *trials(target, seed, effort) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const source = seeded(seed)
    for (let at = 0; at < histories * effort; at++) {
      const closed = await runAndClose(target, drawSteps(subject, { seed: seed + at, length: 30 }))
      for (let count = 0; count < corruptionsPerHistory; count++) yield await checkCorruption(closed, source)
    }
  },
  async replay(target, steps, faultParams) {
    const closed = await runAndClose(target, steps)
    // Shrinking changes the file layout, so try other corruptions if the recorded one no longer fails.
    const source = seeded(1)
    let trial = await checkCorruption(closed, recorded(faultParams))
    for (let count = 0; count < corruptionsPerHistory && trial.violation === undefined; count++)
      trial = await checkCorruption(closed, source)
    return trial
  },
}
