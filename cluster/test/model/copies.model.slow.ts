/** Nodes that were copied with an ordinary tool, which flushes nothing and may share or omit blocks. */

import * as fc from 'fast-check'
import type { SimulatedDisk } from 'holdfast/disk'
import { expect, test } from 'vitest'
import { seeded } from '../../../conformance/src/core/draw.ts'
import { Path, readFileSync, writeFullySync } from '../../../src/base/files/index.ts'
import { modelDisk } from '../../../test/support/model-disk.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { verifyStores } from '../cli/verify-stores.ts'
import { actions, type NodeShape, nodeShape, TestedNode } from './tested-node.ts'

const seed = fc.noBias(fc.nat())
const history = fc.array(fc.constantFrom('append', ...actions), { maxLength: 12, size: 'max' })

async function buildNode(seed: number, shape: NodeShape, steps: readonly (typeof actions)[number][]) {
  const disk = modelDisk({ seed })
  const node = await TestedNode.create(disk, '/node', shape)
  for (const action of steps) await node.act(action)
  await disk.idle()
  return { disk: disk.crash(), count: node.count }
}

function copyTree(from: Path, to: Path): void {
  to.mkdir()
  for (const { name, kind } of from.entries()) {
    if (kind === 'directory') copyTree(from.join(name), to.join(name))
    else to.join(name).withFile('create', (file) => writeFullySync(file, readFileSync(from.join(name)), 0))
  }
}

async function expectIntact(
  disk: SimulatedDisk,
  root: string,
  shape: NodeShape,
  count: number,
): Promise<void> {
  expect((await verifyStores(new Path(root, disk))).flatMap(({ errors }) => errors)).toEqual([])
  expect(await new TestedNode(disk, root, shape, false).start()).toBe(count)
}

test('opening makes an unflushed copy durable', async () => {
  const property = fc.property(seed, nodeShape, history, async (seed, shape, steps) => {
    const { disk, count } = await buildNode(seed, shape, steps)
    copyTree(new Path('/node', disk), new Path('/copy', disk))
    await new TestedNode(disk, '/copy', shape, false).start()
    await expectIntact(disk.crash(), '/copy', shape, count)
  })
  await fc.assert(property, propertyParameters(10))
})

test('a node with shared blocks survives a crash at any step of opening, however little space is left', async () => {
  const property = fc.property(seed, nodeShape, history, fc.nat(60), async (seed, shape, steps, blocks) => {
    const { disk, count } = await buildNode(seed, shape, steps)
    const random = seeded(seed)
    disk.shareBlocks('/node')
    disk.capacityBytes = disk.usedBytes + 4096 * blocks
    const crashes: SimulatedDisk[] = []
    disk.onCall = ({ syscall }) => {
      if (['write', 'fsync', 'unlink'].includes(syscall) && random(15) === 0) crashes.push(disk.crash())
      return undefined
    }
    try {
      await new TestedNode(disk, '/node', shape, false).start()
    } catch (error) {
      // Recovery must write the last commit again, which is impossible without a free block.
      expect(error).toMatchObject({ reason: 'no_space' })
    }
    for (const crashed of [...crashes, disk.crash()]) {
      crashed.capacityBytes = Number.POSITIVE_INFINITY
      await expectIntact(crashed, '/node', shape, count)
    }
  })
  await fc.assert(property, propertyParameters(10))
})
