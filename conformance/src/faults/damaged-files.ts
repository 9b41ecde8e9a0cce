/** The files of closed storage are damaged. It shows what it held, or refuses with an error: it shows nothing else, and ends no process. */

import { join } from 'node:path'
import type { DiskState } from 'holdfast/disk'
import { loadAdapter, loadSubject } from '../core/adapter.ts'
import { Draw, recorded, type Source, type Step, seeded } from '../core/draw.ts'
import { Judge } from '../core/judge.ts'
import { inScratch } from '../core/scratch.ts'
import type { AnySubject } from '../core/subject.ts'
import { tell } from '../core/tell.ts'
import { loadDisk } from '../trace/disk-image.ts'
import { drawSteps } from './draw-steps.ts'
import type { Ending, Target, Trial } from './ending.ts'
import { StorageProcess, whyNotKilled } from './storage-process.ts'
import { storeName, tryDisk } from './try-disk.ts'

/** Of each storage that is made. */
const damagesMax = 100
const pageBytes = 4096

/** Errors of JavaScript itself say that the storage stumbled, and did not check. Those of others have their messages in their names. */
const stumbles: readonly string[] = ['TypeError', 'RangeError', 'ReferenceError', 'SyntaxError']

/** Storage that was closed. */
interface Closed {
  readonly target: Target
  readonly subject: AnySubject
  readonly steps: readonly Step[]
  readonly judge: Judge
  readonly disk: DiskState
}

async function close(target: Target, steps: readonly Step[]): Promise<Closed> {
  const { volatileFiles } = await loadAdapter(target.adapterUrl)
  const subject = await loadSubject(target.kind, target.adapterUrl)
  const judge = new Judge(subject)
  const process = StorageProcess.take(target)
  const disk = await inScratch(async (root) => {
    const life = { directory: join(root, storeName), steps }
    const lived = await process.live(life, (event) => judge.witness(event))
    if (lived !== undefined) process.rest()
    return loadDisk(root, new Set(volatileFiles))
  })
  return { target, subject, steps, judge, disk }
}

/** Draws what is done to the files. Returns it in words as well. */
function damage(disk: DiskState, draw: Draw): readonly [string, DiskState] {
  const files = [...disk.paths()].filter(({ node }) => (disk.contentOf(node)?.size ?? 0) > 0)
  const file = files[draw.below(files.length)]
  const content = file && disk.contentOf(file.node)
  if (file === undefined || content === undefined) return ['nothing', disk]
  const { path, node } = file
  // Most of what matters is at the beginning, and most bytes are anywhere else.
  const offset = draw.below(Math.min(content.size, draw.pick([content.size, 65_536, pageBytes, 64])))
  const what = draw.weighted({ flip: 8, cut: 2, erase: 2, remove: 1, swap: 1 })
  if (what === 'flip') {
    const bit = draw.below(8)
    const byte = Buffer.of((content.read(offset, 1)[0] ?? 0) ^ (1 << bit))
    return [`bit ${bit} of byte ${offset} of ${path} is flipped`, disk.write(node, offset, byte, '')]
  }
  if (what === 'cut') return [`${path} is cut to ${offset} bytes`, disk.resize(node, offset, '')]
  if (what === 'erase') {
    const from = offset - (offset % pageBytes)
    const zeros = Buffer.alloc(Math.min(pageBytes, content.size - from))
    return [`${zeros.length} bytes at ${from} of ${path} are zeros`, disk.write(node, from, zeros, '')]
  }
  const other = files[draw.below(files.length)]
  // Where no file is left, there is nothing that could be damaged.
  if (what === 'remove' && files.length > 1)
    return [`${path} is removed`, disk.setName(file.directory, file.name, undefined, '')]
  if (what === 'remove' || other === undefined) return ['nothing', disk]
  const swapped = disk.setName(file.directory, file.name, other.node, '')
  return [`${path} and ${other.path} are swapped`, swapped.setName(other.directory, other.name, node, '')]
}

async function tryDamage({ target, subject, steps, judge, disk }: Closed, source: Source): Promise<Trial> {
  const draw = new Draw(source)
  const [text, damaged] = damage(disk, draw)
  const trial = { steps, end: draw.made, told: [], finding: undefined, counts: { damages: 1 } }
  if (damaged.hash() === disk.hash()) return { ...trial, counts: {} }
  const now = new Judge(subject, judge.now)
  const { thrown } = await tryDisk({ target, subject, disk: damaged, judge: now, seed: draw.below(1_000) })
  const isRefused = thrown !== undefined && !stumbles.includes(thrown.name)
  if (now.finding === undefined || isRefused) return trial
  const said = thrown === undefined ? [] : [`it threw ${thrown.name}: ${thrown.message}`]
  return { ...trial, finding: now.finding, told: [...tell(judge.events), 'it was closed', text, ...said] }
}

export const damagedFiles: Ending = {
  name: 'damaged-files',
  async whyNot(target) {
    const { detectsDamage } = await loadAdapter(target.adapterUrl)
    return detectsDamage ? await whyNotKilled(target) : 'the storage does not say that it detects all damage'
  },
  async *trials(target, seed, signal) {
    const subject = await loadSubject(target.kind, target.adapterUrl)
    const source = seeded(seed)
    for (let at = 0; !signal.aborted; at++) {
      const closed = await close(target, drawSteps(subject, { seed: seed + at, length: 30 }))
      for (let count = 0; count < damagesMax && !signal.aborted; count++)
        yield await tryDamage(closed, source)
    }
  },
  async again(target, steps, end) {
    const closed = await close(target, steps)
    // The same numbers may hit something else where there are fewer steps.
    const source = seeded(1)
    let trial = await tryDamage(closed, recorded(end))
    for (let count = 0; count < damagesMax && trial.finding === undefined; count++)
      trial = await tryDamage(closed, source)
    return trial
  },
}
