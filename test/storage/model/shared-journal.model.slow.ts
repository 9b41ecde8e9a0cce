/**
 * Several logs in one shared journal, under uneven load, with crashes, I/O errors, full disks and corruption. The model
 * of one log in `stores.model.ts` covers the operations. This one covers what the logs do to each other.
 */

import assert from 'node:assert/strict'
import { setImmediate } from 'node:timers/promises'
import * as fc from 'fast-check'
import { test } from 'vitest'
import { Draw, seeded } from '../../../conformance/src/core/draw.ts'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import {
  CorruptionError,
  type DeferrableOp,
  type FailureEvent,
  type LogOp,
  type LogStore,
  listSharedLogs,
  openSharedLog,
  PoisonedError,
  removeSharedLog,
  SharedJournal,
  WriteFailedError,
} from '../../../src/api/holdfast.ts'
import { compareBytes } from '../../../src/base/codec/index.ts'
import { Path, readFileSync } from '../../../src/base/files/index.ts'
import { type DiskCall, type DiskFault, SimulatedDisk } from '../../../src/disk/index.ts'
import { findJournal, segmentName } from '../../../src/storage/journal/index.ts'
import { openSharedJournalView } from '../../../src/storage/log/index.ts'
import { assertReaching, propertyParameters } from '../../support/property-parameters.ts'
import { tamperWithSeals } from '../../support/seals.ts'

const directory = '/journal'
const segmentBytes = 32_768
const names = ['busy', 'quiet', 'other', 'fourth'] as const
/** From the seventh log on, the reserve files and the segments grow. */
const manyNames = [...names, 'e', 'f', 'g', 'h', 'i', 'j'] as const
const keys = ['vote', 'snapshot'] as const

/** What a log holds. Each value is unique in its history, so one from another log or generation cannot pass. */
interface Content {
  readonly first: number
  readonly entries: readonly Buffer[]
  readonly meta: Readonly<Record<string, Buffer | undefined>>
}

/** The contents that a crash may leave, from the durable one to the visible one. `undefined` means no log. */
type Versions = (Content | undefined)[]

interface CrashPoint {
  readonly disk: SimulatedDisk
  readonly versions: ReadonlyMap<string, Versions>
}

const empty: Content = { first: 0, entries: [], meta: {} }
const endOf = ({ first, entries }: Content): number => first + entries.length

function applyOp(content: Content, op: LogOp): Content {
  const { first, entries, meta } = content
  if (op.kind === 'trim') return { meta, first: op.upTo, entries: entries.slice(op.upTo - first) }
  if (op.kind === 'setMeta') return { ...content, meta: { ...meta, [op.key]: op.value as Buffer } }
  assert(op.kind === 'append' || op.kind === 'replaceSuffix')
  const kept = op.kind === 'append' ? entries : entries.slice(0, op.from - first)
  return { ...content, entries: [...kept, ...(op.entries as Buffer[])] }
}

/** @param onCorrupt Accepts a value that cannot be read. */
function holds(log: LogStore | undefined, content: Content | undefined, onCorrupt?: () => void): boolean {
  if (log === undefined || content === undefined) return log === content
  const equals = (expected: Buffer | undefined, read: () => Uint8Array | undefined): boolean => {
    try {
      const found = read()
      return expected === undefined || found === undefined
        ? found === expected
        : compareBytes(expected, found) === 0
    } catch (error) {
      if (onCorrupt === undefined || !(error instanceof CorruptionError)) throw error
      onCorrupt()
      return true
    }
  }
  return (
    log.firstIndex === content.first &&
    log.nextIndex === endOf(content) &&
    keys.every((key) => equals(content.meta[key], () => log.getMeta(key))) &&
    content.entries.every((entry, at) => equals(entry, () => log.get(content.first + at)))
  )
}

/** Returns the content that each log has recovered. Fails unless it is one that a crash may leave. */
function recovered(journal: SharedJournal, versions: CrashPoint['versions'], onCorrupt?: () => void) {
  const listed = listSharedLogs(journal)
  assert(listed.every((name) => versions.has(name)))
  return new Map(
    Array.from(versions, ([name, allowed]): [string, Versions] => {
      const log = listed.includes(name) ? openSharedLog(journal, name) : undefined
      const at = allowed.findLastIndex((content) => holds(log, content, onCorrupt))
      assert(
        at >= 0,
        `log "${name}" has recovered entries ${log?.firstIndex} to ${log?.nextIndex}, or other content`,
      )
      log?.close()
      return [name, [allowed[at]]]
    }),
  )
}

const isNoSpace = (error: unknown): boolean =>
  error instanceof WriteFailedError && error.reason === 'no_space' && !error.inDoubt

class Run {
  readonly #unreached: Set<string>
  readonly #names: readonly [string, ...string[]]
  readonly #hasErrors: boolean
  readonly #failpoints = new FailpointRegistry()
  readonly #logs = new Map<string, LogStore>()
  readonly #pending: Promise<unknown>[] = []
  readonly #crashPoints: CrashPoint[] = []
  /** The corruption that rewrites have reported, although only copies of the disk are ever damaged. */
  readonly #falseAlarms: unknown[] = []
  /** The segments that may have a wrong index. */
  readonly #forged = new Set<number>()
  #versions = new Map<string, Versions>()
  #disk: SimulatedDisk
  #journal: SharedJournal
  #draw: Draw
  #values = 0
  #injectsErrors = false
  /** Whether a call may have failed since the journal was opened. */
  #isFaulted = false
  /** Counts down the system calls that follow the start of a rewrite. */
  #rewriteCalls = 0

  constructor(seed: number, unreached: Set<string>) {
    this.#unreached = unreached
    this.#draw = new Draw(seeded(seed))
    this.#names = this.#draw.pick([names, names, manyNames])
    this.#hasErrors = this.#draw.below(3) === 0
    const rules = this.#draw.pick(['posix', 'posix', 'windows'] as const)
    this.#disk = new SimulatedDisk({ seed, rules, delayTicks: this.#draw.pick([0, 1, 3]) })
    this.#failpoints.arm('log.shared.rewrite', () => {
      this.#rewriteCalls = 12
      unreached.delete(Number.isFinite(this.#disk.capacityBytes) ? 'a rewrite on a full disk' : 'a rewrite')
    })
    this.#journal = this.#open(this.#disk, true)
    this.#disk.onCall = (call) => this.#onCall(call)
  }

  async step(seed: number): Promise<void> {
    this.#draw = new Draw(seeded(seed))
    const steps = {
      write: () => this.#randomWrite(),
      burst: () => this.#burst(),
      replacePending: () => this.#replacePending(),
      tick: () => setImmediate(),
      endLog: () => this.#endLog(),
      reuseName: () => this.#reuseName(),
      crash: () => this.#crash(),
      reopen: () => this.#reopen(),
      idle: () => this.#idle(),
      fillDisk: () => this.#fillDisk(),
    }
    const weights = {
      write: 16,
      burst: 4,
      replacePending: 2,
      tick: 6,
      endLog: 3,
      reuseName: 1,
      crash: 2,
      reopen: 1,
      idle: 2,
      fillDisk: 1,
    }
    const kind = this.#draw.weighted(weights)
    this.#injectsErrors = this.#hasErrors && ['write', 'burst', 'tick', 'endLog'].includes(kind)
    try {
      await steps[kind]()
    } catch (error) {
      const isStorageError = error instanceof WriteFailedError || error instanceof PoisonedError
      if (!this.#isFaulted || !isStorageError) throw error
    }
    this.#injectsErrors = false
    if (this.#isPoisoned()) await this.#reopen()
    this.#checkDurableIndexes()
    assert.deepEqual(this.#falseAlarms, [])
    for (const { disk, versions } of this.#crashPoints.splice(0)) {
      const journal = this.#open(disk.crash())
      recovered(journal, versions)
      journal.abort()
    }
  }

  async finish(): Promise<void> {
    await this.#crash()
    this.#journal.abort()
  }

  #open(fileSystem: SimulatedDisk, create = false): SharedJournal {
    const onFailure = ({ reason, error }: FailureEvent): void => {
      if (reason === 'corrupt' && fileSystem === this.#disk) this.#falseAlarms.push(error)
    }
    return SharedJournal.open(directory, {
      fileSystem,
      create,
      segmentBytes,
      failpoints: this.#failpoints,
      observer: { onFailure },
    })
  }

  #onCall({ syscall }: DiskCall): DiskFault | undefined {
    const isInRewrite = this.#rewriteCalls-- > 0
    const isChange = ['write', 'fsync', 'rename', 'unlink', 'ftruncate'].includes(syscall)
    if (isChange && this.#draw.below(isInRewrite ? 6 : 60) === 0) {
      this.#crashPoints.push(this.#crashPoint())
      if (isInRewrite) this.#unreached.delete('a crash during a rewrite')
    }
    if (!this.#injectsErrors || this.#draw.below(isInRewrite ? 20 : 150) > 0) return undefined
    // A failed read would fail the model's own checks, unless it is the rewrite that reads.
    if (syscall === 'read' && !isInRewrite) return undefined
    if (isInRewrite) this.#unreached.delete('an error during a rewrite')
    this.#isFaulted = true
    return { kind: 'error', code: syscall === 'open' ? 'EMFILE' : this.#draw.pick(['EIO', 'ENOSPC']) }
  }

  #crashPoint(): CrashPoint {
    const versions = new Map(Array.from(this.#versions, ([name, contents]) => [name, [...contents]]))
    return { disk: this.#disk.kill(), versions }
  }

  #visible(name: string): Content {
    return this.#versions.get(name)?.at(-1) ?? empty
  }

  #value(bytes: number): Buffer {
    return Buffer.alloc(bytes, `${++this.#values} `)
  }

  /** Runs `call`, which gives the log `name` new content. A promise from it resolves when that is durable. */
  #change(name: string, content: Content | undefined, isBlocking: boolean, call: () => unknown): void {
    const versions = this.#versions.get(name) ?? [undefined]
    this.#versions.set(name, versions)
    const acknowledge = () => void versions.splice(0, Math.max(0, versions.lastIndexOf(content)))
    versions.push(content)
    try {
      const result = call()
      if (isBlocking) acknowledge()
      if (result instanceof Promise)
        this.#pending.push(result.then(acknowledge, (error) => assert(this.#isFaulted, error)))
    } catch (error) {
      if (!(error instanceof WriteFailedError && error.inDoubt)) versions.pop()
      throw error
    }
  }

  #log(name: string): LogStore {
    const open = () => void this.#logs.set(name, openSharedLog(this.#journal, name, { create: true }))
    if (this.#versions.get(name)?.at(-1) === undefined) this.#change(name, { ...empty }, true, open)
    else if (!this.#logs.has(name)) open()
    return this.#logs.get(name) as LogStore
  }

  #write(name: string, method: 'write' | 'writeSync' | 'stage' | 'defer', ops: readonly LogOp[]): void {
    const log = this.#log(name)
    const content = ops.reduce(applyOp, this.#visible(name))
    const isBlocking = method === 'writeSync'
    this.#change(name, content, isBlocking, () => {
      if (method !== 'write') return log[method](ops as DeferrableOp[])
      // Unlike `write`, this throws a rejection at once.
      log.stage(ops)
      return log.flush()
    })
  }

  #append(bytes: number, count = 1): LogOp {
    return { kind: 'append', entries: Array.from({ length: count }, () => this.#value(bytes)) }
  }

  #vote(): LogOp {
    return { kind: 'setMeta', key: 'vote', value: this.#value(this.#draw.between(8, 300)) }
  }

  #randomWrite(): void {
    const draw = this.#draw
    const name = draw.pick(this.#names)
    const content = this.#visible(name)
    const index = draw.between(content.first, endOf(content))
    const entries = draw.list(3, () => this.#value(draw.pick([8, 8, 300, 300, 3000, 20_000, 50_000])))
    const trim = { kind: 'trim', upTo: index } as const
    const snapshot = {
      kind: 'setMeta',
      key: 'snapshot',
      value: this.#value(draw.pick([20, 2000, 6000])),
    } as const
    const ops = draw.pick<LogOp[]>([
      [{ kind: 'append', entries }],
      [this.#vote(), { kind: 'append', entries }],
      [
        { kind: 'append', entries },
        { kind: 'trim', upTo: endOf(content) + Math.min(1, entries.length) },
      ],
      [{ kind: 'replaceSuffix', from: index, entries }],
      [{ kind: 'replaceSuffix', from: index, entries: [] }],
      [trim],
      [snapshot, trim],
      [this.#vote()],
    ])
    const isDeferrable = ops.every(({ kind }) => kind === 'trim' || kind === 'setMeta')
    this.#write(
      name,
      draw.pick(['write', 'write', 'writeSync', 'stage', isDeferrable ? 'defer' : 'write']),
      ops,
    )
  }

  /** One log fills several segments and then trims them, but a few entries of the others lie in between. */
  #burst(): void {
    const draw = this.#draw
    const [busy, method] = [draw.pick(this.#names), draw.pick(['write', 'writeSync'] as const)]
    for (let count = draw.between(5, 40); count > 0; count--) {
      this.#write(busy, method, [this.#append(3000, 3)])
      if (draw.below(2) === 0)
        this.#write(draw.pick(this.#names), method, [this.#append(200, draw.between(1, 6))])
    }
    this.#write(busy, method, [{ kind: 'trim', upTo: endOf(this.#visible(busy)) - draw.below(3) }])
  }

  /** A second commit before the flush replaces a durable entry, and so reaches further back than the first. */
  #replacePending(): void {
    const name = this.#draw.pick(this.#names)
    this.#write(name, 'writeSync', [this.#append(8, 2)])
    this.#write(name, 'stage', [this.#append(8)])
    const from = endOf(this.#visible(name)) - 2
    this.#write(name, 'stage', [{ kind: 'replaceSuffix', from, entries: [this.#value(8)] }])
  }

  /** Closes or aborts one log, and may remove it. */
  #endLog(): void {
    const name = this.#draw.pick(this.#names)
    const log = this.#log(name)
    if (this.#draw.below(2) === 0) this.#write(name, 'stage', [this.#vote()])
    const versions = this.#versions.get(name) as Versions
    this.#logs.delete(name)
    try {
      log[this.#draw.pick(['close', 'abort'] as const)]()
    } finally {
      // Both an abort and a close that fails lose the deferred operations. What opens is durable.
      this.#injectsErrors = false
      if (!this.#isPoisoned()) {
        using reopened = openSharedLog(this.#journal, name)
        const at = versions.findLastIndex((content) => holds(reopened, content))
        assert(at >= 0, `log "${name}" has other content after it was closed`)
        assert(!reopened.hasPendingWrites, `log "${name}" opens with content that is not durable`)
        this.#versions.set(name, [versions[at]])
      }
    }
    this.#injectsErrors = this.#hasErrors
    if (this.#draw.below(2) === 0)
      this.#change(name, undefined, true, () => removeSharedLog(this.#journal, name))
  }

  /** Creates a log twice. The records of the first may still exist when the second is recovered. */
  async #reuseName(): Promise<void> {
    const name = 'short-lived'
    for (let life = 0; life < 2; life++) {
      if (this.#versions.get(name)?.at(-1) !== undefined) {
        this.#log(name).close()
        this.#logs.delete(name)
        this.#change(name, undefined, true, () => removeSharedLog(this.#journal, name))
        if (this.#draw.below(2) === 0) this.#write('busy', 'writeSync', [this.#append(30_000)])
        if (this.#draw.below(2) === 0) await this.#reopen()
      }
      for (let count = 0; count < 3; count++)
        this.#write(name, 'writeSync', [this.#append(20, this.#draw.between(1, 3))])
    }
  }

  /** A failed flush must poison every log. */
  #isPoisoned(): boolean {
    try {
      listSharedLogs(this.#journal)
      return false
    } catch (error) {
      assert(this.#isFaulted && error instanceof PoisonedError, error as Error)
      for (const log of this.#logs.values())
        assert.throws(() => log.nextIndex, /all logs of its shared journal/)
      this.#unreached.delete('a poisoned journal')
      return true
    }
  }

  /** A power failure now must keep what each log calls durable. */
  #checkDurableIndexes(): void {
    if (![...this.#logs.values()].some((log) => log.hasPendingWrites)) return
    const journal = this.#open(this.#disk.crash({ unsynced: 'lost' }))
    for (const [name, log] of this.#logs) {
      const survivor = openSharedLog(journal, name)
      const [index, { first, entries }] = [log.durableIndex - 1, this.#visible(name)]
      if (index >= first)
        assert(
          compareBytes(entries[index - first] as Buffer, survivor.get(index) ?? Buffer.of()) === 0,
          `entry ${index} of "${name}" is lost`,
        )
    }
    journal.abort()
  }

  async #crash(): Promise<void> {
    const points = [...this.#crashPoints, this.#crashPoint()]
    const { disk, versions } = points[this.#draw.below(points.length)] as CrashPoint
    this.#disk.onCall = undefined
    this.#isFaulted = true
    this.#journal.abort()
    await Promise.all(this.#pending.splice(0))
    this.#disk = this.#draw.below(2) === 0 ? disk.kill() : disk.crash()
    this.#restart(versions)
  }

  async #reopen(): Promise<void> {
    const wasFaulted = this.#isFaulted
    this.#journal.close()
    await Promise.all(this.#pending.splice(0))
    await this.#disk.idle()
    if (!wasFaulted) for (const versions of this.#versions.values()) versions.splice(0, versions.length - 1)
    this.#restart(this.#versions)
  }

  #restart(versions: CrashPoint['versions']): void {
    this.#logs.clear()
    this.#versions = new Map(versions)
    this.#isFaulted = false
    this.#disk.onCall = undefined
    tamperWithSeals(new Path(directory, this.#disk), 'shared journal', this.#draw, this.#forged)
    this.#disk.onCall = (call) => this.#onCall(call)
    this.#journal = this.#open(this.#disk)
    this.#versions = recovered(this.#journal, versions)
  }

  /** Makes everything durable, and waits for the work in the background. */
  async #settle(): Promise<void> {
    if (this.#isFaulted) await this.#reopen()
    for (const name of this.#logs.keys()) this.#write(name, 'writeSync', [])
    await Promise.all(this.#pending.splice(0))
    for (let flushes = -1; flushes < this.#disk.flushes;) {
      flushes = this.#disk.flushes
      for (let turn = 0; turn < 4; turn++) await this.#disk.idle().then(() => setImmediate())
    }
  }

  /** Checks the content, the size on disk, a tool's view, and the effect of a flipped bit. */
  async #idle(): Promise<void> {
    await this.#settle()
    // An append starts the rewrites that a crash or an error may have interrupted.
    this.#write('other', 'writeSync', [this.#append(8)])
    await this.#settle()
    for (let round = 0; round < 3; round++) {
      this.#disk.advanceTime(600_000)
      await this.#settle()
    }
    const view = openSharedJournalView(new Path(directory, this.#disk))
    for (const name of view.namesById.values())
      assert(holds(view.openLog(name), this.#visible(name)), `"${name}" differs in a view`)
    view.close()
    if (this.#forged.size === 0) assert.deepEqual(view.wrongIndexes, [])
    for (const [name, log] of this.#logs) assert(holds(log, this.#visible(name)), `"${name}" differs`)

    const sizeOf = (path: string): number => this.#disk.statSync(path)?.size ?? 0
    const pathOf = (sequence: number): string => `${directory}/${segmentName(sequence)}`
    const found = findJournal(new Path(directory, this.#disk), { log: directory, kind: 'shared journal' })
    const entries = [...this.#versions.keys()].flatMap((name) => this.#visible(name).entries)
    // Each entry may be alone in a record, which may also hold metadata.
    const liveBytes = entries.reduce((sum, { length }) => sum + length + 400, 0)
    const sealedBytes = found.older.reduce((sum, sequence) => sum + sizeOf(pathOf(sequence)), 0)
    const maxBytes = 3 * liveBytes + 3 * sizeOf(`${directory}/reserve-0000000001`)
    assert(
      sealedBytes <= maxBytes,
      `the sealed segments take ${sealedBytes} bytes, expected at most ${maxBytes}`,
    )

    for (let count = 0; count < 3; count++) {
      const sequence = this.#draw.pick([found.sequence, ...found.older])
      const bytes = readFileSync(new Path(pathOf(sequence), this.#disk))
      // Favor the live entries, and the headers and labels before them.
      const offsets = entries
        .slice(-200)
        .map((entry) => bytes.indexOf(entry) - this.#draw.pick([0, 40, 70, 75, 100]))
      const offset = this.#draw.pick([this.#draw.below(bytes.length), ...offsets.filter((at) => at >= 0)])
      this.#checkCorruption(pathOf(sequence), offset, sequence === found.sequence)
    }
  }

  /** A flipped bit may make entries unreadable, but never wrong or absent. They return when the disk recovers. */
  #checkCorruption(path: string, offset: number, isTail: boolean): void {
    const disk = this.#disk.kill()
    const inode = disk.statSync(path)?.inode
    tamperWithSeals(new Path(directory, disk), 'shared journal', this.#draw, new Set(this.#forged))
    disk.flipBit(path, offset)
    let isDetected = false
    try {
      using journal = this.#open(disk)
      recovered(journal, this.#versions, () => {
        isDetected = true
      })
    } catch (error) {
      if (!isTail || !(error instanceof CorruptionError)) throw error
      isDetected = true
    }
    if (!isDetected) return
    this.#unreached.delete('a detected corruption')
    assert.equal(disk.statSync(path)?.inode, inode, 'a corrupt file is kept')
    disk.flipBit(path, offset)
    using journal = this.#open(disk)
    recovered(journal, this.#versions)
  }

  /** Fills the disk with the entries of a busy log and some of a quiet one, in every segment. */
  async #fillDisk(): Promise<void> {
    await this.#settle()
    for (const name of this.#names) this.#log(name)
    const draw = this.#draw
    const quietBytes = draw.pick([20, 300, 1500])
    const appendToBoth = (): void => {
      this.#write('busy', 'writeSync', [this.#append(1500)])
      this.#write('quiet', 'writeSync', [this.#append(quietBytes)])
    }
    for (let count = 0; count < 60; count++) appendToBoth()
    await this.#settle()
    this.#disk.capacityBytes = this.#disk.usedBytes
    assert.throws(() => {
      for (;;) appendToBoth()
    }, isNoSpace)

    const voteEverywhere = async (): Promise<void> => {
      for (let round = draw.pick([1, 40]); round > 0; round--)
        for (const name of this.#names) this.#write(name, 'writeSync', [this.#vote()])
      if (draw.below(3) === 0) await this.#reopen()
    }
    await voteEverywhere()
    const trim = { kind: 'trim', upTo: endOf(this.#visible('busy')) } as const
    this.#write('busy', draw.pick(['writeSync', 'stage', 'defer']), [trim])
    if (draw.below(2) === 0) await voteEverywhere()
    // The trim has freed 90 KB at least.
    for (let count = 0; count < 20; count++) this.#write('other', 'writeSync', [this.#append(1500)])
    await voteEverywhere()
    await this.#settle()
    this.#disk.capacityBytes = Number.POSITIVE_INFINITY
    this.#write('quiet', 'writeSync', [{ kind: 'trim', upTo: endOf(this.#visible('quiet')) - 5 }])
  }
}

const seed = fc.noShrink(fc.noBias(fc.nat()))
const history = fc.noBias(fc.array(seed, { maxLength: 60, size: 'max' }))

test('the logs of a shared journal match their models', async () => {
  const unreached = new Set([
    'a rewrite',
    'a rewrite on a full disk',
    'a crash during a rewrite',
    'an error during a rewrite',
    'a poisoned journal',
    'a detected corruption',
  ])
  const property = fc.property(seed, history, async (runSeed, steps) => {
    const run = new Run(runSeed, unreached)
    for (const step of steps) await run.step(step)
    await run.finish()
  })
  await assertReaching(property, propertyParameters(10), () => [...unreached])
})
