import { compareBytes } from 'holdfast/internal'
import type { IncomingSnapshot } from 'holdfast/internal/simulation'
import { expect, test, vi } from 'vitest'
import { eventually } from '../../../test/support/eventually.ts'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { expectToReach, recordedWarnings, startMember, type TestMember } from './transports.ts'

const chunkBytes = 256 * 1024
const message = Buffer.from('snapshot through 7')

async function* readChunks(data: Buffer, from: number, onRead?: (through: number) => void) {
  for (let at = from; at < data.length; at += chunkBytes) {
    onRead?.(at + chunkBytes)
    yield data.subarray(at, at + chunkBytes)
  }
}

/** Starts and connects members 1 and 2. Member 2 handles incoming snapshots with `snapshot`. */
async function pair(snapshot: (bytes: number) => IncomingSnapshot): Promise<[TestMember, TestMember]> {
  const members = new Map([
    [1, await freeAddress()],
    [2, await freeAddress()],
  ])
  const sender = await startMember({ id: 1, members })
  const receiver = await startMember({
    id: 2,
    members,
    snapshot: async (from, payload, bytes) => {
      expect([from, Buffer.from(payload)]).toEqual([1, message])
      return snapshot(bytes)
    },
  })
  await expectToReach(sender, receiver, 2)
  await expectToReach(receiver, sender, 1)
  return [sender, receiver]
}

test('resumes an interrupted snapshot transfer', async () => {
  const warnings = recordedWarnings()
  const data = Buffer.from(Array.from({ length: 5 * chunkBytes - 1 }, (_, at) => at % 251))
  const received: Uint8Array[] = []
  const calls: string[] = []
  const [sender] = await pair((bytes) => ({
    offset: Buffer.concat(received).length,
    write: async (chunk) => {
      if (calls.length === 1 && received.length === 2) throw new Error('the disk is full')
      received.push(chunk)
    },
    finish: async () => void calls.push(`done: ${bytes}`),
  }))
  const send = () =>
    sender.transport.sendSnapshot(2, message, data.length, (from) => {
      calls.push(`from ${from}`)
      return readChunks(data, from)
    })
  await expect(send()).rejects.toThrow('the disk is full')
  expect(warnings.join()).toContain('the disk is full')
  await send()
  expect(calls).toEqual(['from 0', `from ${2 * chunkBytes}`, `done: ${data.length}`])
  expect(compareBytes(Buffer.concat(received), data)).toBe(0)
})

test('applies backpressure to a snapshot transfer without blocking messages', async () => {
  let release = () => {}
  const released = new Promise<void>((resolve) => {
    release = resolve
  })
  const data = Buffer.alloc(400 * chunkBytes)
  let readBytes = 0
  const write = vi.fn(() => released)
  const [sender, receiver] = await pair(() => ({ offset: 0, write, finish: async () => {} }))
  const sent = sender.transport.sendSnapshot(2, message, data.length, (from) =>
    readChunks(data, from, (through) => {
      readBytes = through
    }),
  )
  await eventually(() => expect(write).toHaveBeenCalled())
  for (let at = 0; at < 1000; at++) sender.transport.send([2], [Buffer.from(`${at}`)])
  await eventually(() => expect(receiver.received).toContain('1: 999'))
  // The sender reads only enough to fill the socket buffers, not the entire 100 MiB.
  expect(readBytes).toBeLessThan(data.length / 4)
  release()
  await sent
  expect(write).toHaveBeenCalledTimes(400)
})

test('rejects a snapshot that is shorter than announced', async () => {
  const warnings = recordedWarnings()
  const [sender] = await pair(() => ({ offset: 0, write: async () => {}, finish: async () => {} }))
  await expect(
    sender.transport.sendSnapshot(2, message, 10, (from) => readChunks(Buffer.alloc(9), from)),
  ).rejects.toThrow('snapshot size mismatch: expected 10 bytes, read 9')
  await eventually(() => expect(warnings).toHaveLength(1))
})
