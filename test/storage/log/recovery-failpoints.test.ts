import { expect, test } from 'vitest'
import { FailpointRegistry } from '../../../failpoints/index.ts'
import { openLog } from '../../../src/api/holdfast.ts'
import { SimulatedDisk } from '../../../src/disk/index.ts'

test('removes obsolete segments during recovery while an unrelated failpoint is armed', () => {
  const disk = new SimulatedDisk()
  const log = openLog('/log', { fileSystem: disk, create: true, segmentBytes: 4096 })
  for (let count = 0; count < 10; count++)
    log.writeSync([{ kind: 'append', entries: [Buffer.alloc(2000, 1)] }])
  log.writeSync([{ kind: 'trim', upTo: 10 }])
  const fileSystem = disk.kill()
  log.close()

  const failpoints = new FailpointRegistry()
  failpoints.arm('state.apply.after', () => undefined)
  const countSegments = (): number =>
    fileSystem.readdirSync('/log').filter(({ name }) => name.startsWith('segment-')).length
  const before = countSegments()
  const reopened = openLog('/log', { fileSystem, failpoints })
  expect(countSegments()).toBeLessThan(before)
  expect(reopened.firstIndex).toBe(10)
  reopened.close()
})
