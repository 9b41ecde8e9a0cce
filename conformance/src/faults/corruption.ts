/**
 * Corrupts the files of a closed store. When reopened, the store must either return the original data or
 * report an error. It must not return wrong data or crash the process.
 */

import type { DiskState } from 'holdfast/internal/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { Draw, recorded, type Source, type StepChoices, seeded } from '../core/draw.ts'
import { drawSteps } from '../core/draw-steps.ts'
import { formatEvents } from '../core/format-events.ts'
import { Oracle } from '../core/oracle.ts'
import type { AnySubject } from '../core/subject.ts'
import { describeEffect, describeSymptom } from '../diagnosis/symptoms.ts'
import { childProcessSkipReason, runInChild } from '../recording/storage-process.ts'
import { maskNumbers } from '../trace/file-roles.ts'
import { checkRecovery } from './check-recovery.ts'
import type { FaultMode, Target, Trial } from './fault-mode.ts'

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

/** Applies one random corruption. Returns its description and the resulting disk state. */
function corrupt(disk: DiskState, draw: Draw): readonly [string, DiskState] {
  const files = [...disk.paths()].filter(({ node }) => (disk.contentOf(node)?.size ?? 0) > 0)
  const file = files[draw.below(files.length)]
  const content = file && disk.contentOf(file.node)
  if (file === undefined || content === undefined) return ['no corruption', disk]
  const { path, node } = file
  // Bias the offset towards the start of the file, because a uniform choice would rarely hit a header.
  const offset = draw.below(Math.min(content.size, draw.pick([content.size, 65_536, pageBytes, 64])))
  const kind = draw.weighted({ flip: 8, cut: 2, erase: 2, remove: 1, swap: 1 })
  if (kind === 'flip') {
    const bit = draw.below(8)
    const byte = Buffer.of((content.read(offset, 1)[0] ?? 0) ^ (1 << bit))
    return [`flip bit ${bit} of byte ${offset} in ${path}`, disk.write(node, offset, byte, '')]
  }
  if (kind === 'cut') return [`truncate ${path} to ${offset} bytes`, disk.resize(node, offset, '')]
  if (kind === 'erase') {
    const from = offset - (offset % pageBytes)
    const zeros = Buffer.alloc(Math.min(pageBytes, content.size - from))
    return [`zero ${zeros.length} bytes at offset ${from} in ${path}`, disk.write(node, from, zeros, '')]
  }
  const other = files[draw.below(files.length)]
  // Never delete the only file, because an empty directory is indistinguishable from a new store.
  if (kind === 'remove' && files.length > 1)
    return [`delete ${path}`, disk.setName(file.directory, file.name, undefined, '')]
  if (kind === 'remove' || other === undefined) return ['no corruption', disk]
  const swapped = disk.setName(file.directory, file.name, other.node, '')
  return [`swap ${path} and ${other.path}`, swapped.setName(other.directory, other.name, node, '')]
}

async function checkCorruption(
  { target, subject, steps, oracle, disk }: ClosedStore,
  source: Source,
): Promise<Trial> {
  const draw = new Draw(source)
  const [text, corrupted] = corrupt(disk, draw)
  const trial = {
    steps,
    faultParams: draw.choices,
    trace: [],
    violation: undefined,
    counts: { corruptions: 1 },
  }
  if (corrupted.hash() === disk.hash()) return { ...trial, counts: {} }
  const before = new Oracle(subject, oracle.state)
  const callSeed = draw.below(1_000)
  const { violation, trace, error, recheckReused } = await checkRecovery(target, corrupted, before, callSeed)
  const isDetected = error !== undefined && !programmingError.test(error.name) && !violation?.isHang
  if (violation === undefined || isDetected) return trial
  const history = formatEvents(oracle.events)
  const control = violation.isHang ? undefined : await checkRecovery(target, disk, before, callSeed)
  if (control?.violation !== undefined)
    return { ...trial, violation: control.violation, disk, trace: [...history, 'restart', ...control.trace] }
  const file = maskNumbers(/\bstore\/\S+/.exec(text)?.[0] ?? '')
  return {
    ...trial,
    violation,
    disk: corrupted,
    bug: `${describeEffect(violation)} after corruption of ${file}`,
    needsIoError: true,
    cause: `${describeSymptom(violation)} after corruption of ${file} (${text.split(' ')[0]})`,
    remedy: 'undetected corruption',
    trace: [...history, text, 'restart', ...trace],
    recheck: () => checkRecovery(target, corrupted, before, callSeed),
    recheckReused,
    // The control has shown that the files were intact before.
    needsNoRerun: true,
  }
}

export const corruptionMode: FaultMode = {
  name: 'corruption',
  requiredCounts: ['corruptions'],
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
    for (let at = 0; at < 4 * effort; at++) {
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
