import assert from 'node:assert/strict'
import { connect, createServer, type Socket } from 'node:net'
import { Readable } from 'node:stream'
import * as fc from 'fast-check'
import { onTestFinished, test } from 'vitest'
import { freeAddress } from '../../../test/support/free-ports.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { dial, subscribeToPeer } from '../../src/tcp/dial.ts'
import { FrameParser, readFrames, toFrame, toSharedFrame } from '../../src/tcp/frames.ts'
import { parseReply } from '../../src/tcp/handshake.ts'
import { expectToReach, recordedWarnings, startMember } from './transports.ts'

const maxPayloadBytes = 1000
const payloads = fc.array(fc.uint8Array({ minLength: 1, maxLength: maxPayloadBytes }), { maxLength: 8 })

/** Parses `bytes` in chunks of the given lengths, plus the remainder. Returns the payloads and any error. */
async function read(
  bytes: Buffer,
  lengths: readonly number[],
): Promise<{ received: Uint8Array[]; error: unknown }> {
  const chunks: Buffer[] = []
  let from = 0
  for (const length of [...lengths, bytes.length]) {
    if (from < bytes.length) chunks.push(bytes.subarray(from, from + length))
    from += length
  }
  const received: Uint8Array[] = []
  try {
    for await (const payload of readFrames(Readable.from(chunks), { maxPayloadBytes })) received.push(payload)
    return { received, error: undefined }
  } catch (error) {
    return { received, error }
  }
}

const lengths = fc.array(fc.integer({ min: 1, max: 2 * maxPayloadBytes }), { maxLength: 20 })

test('frames round-trip regardless of chunk boundaries', () =>
  fc.assert(
    fc.property(payloads, lengths, async (sent, cuts) => {
      const { received, error } = await read(Buffer.concat(sent.map(toFrame)), cuts)
      assert.equal(error, undefined)
      assert.deepEqual(received.map(Buffer.from), sent.map(Buffer.from))
    }),
    propertyParameters(60),
  ))

test('a message in parts arrives joined, although the receiver reuses its read buffer', async () => {
  const parts = fc.array(fc.constantFrom(0, 1, 100, 4095, 4096, 20_000), { minLength: 1, maxLength: 6 })
  const property = fc.property(
    fc.array(parts, { maxLength: 4 }),
    fc.integer({ min: 3, max: 30_000 }),
    (sizes, readBytes) => {
      const messages = sizes.map((lengths) =>
        lengths.map((length, at) => Buffer.alloc(length, `${at} ${length},`)),
      )
      const stream = Buffer.concat(messages.flatMap((message) => toSharedFrame(message).chunks))
      const parser = new FrameParser({ maxPayloadBytes: 200_000 })
      const buffer = Buffer.alloc(readBytes)
      const received: Uint8Array[] = []
      for (let at = 0; at < stream.length; at += readBytes) {
        parser.add(buffer, stream.copy(buffer, 0, at))
        for (let payload = parser.next(); payload !== undefined; payload = parser.next())
          received.push(payload)
      }
      const expected = messages.map((message) => Buffer.concat(message)).filter(({ length }) => length > 0)
      assert.deepEqual(received, expected)
    },
  )
  await fc.assert(property, propertyParameters(20))
})

test('a truncated or corrupt stream yields only the frames before the fault', () =>
  fc.assert(
    fc.property(payloads, lengths, fc.nat(), fc.boolean(), async (sent, cuts, at, isTruncated) => {
      const stream = Buffer.concat(sent.map(toFrame))
      const position = at % (stream.length + 1)
      const bytes = isTruncated ? stream.subarray(0, position) : stream
      if (!isTruncated && position < stream.length) bytes[position] = (bytes[position] ?? 0) ^ (1 << (at & 7))
      const { received, error } = await read(bytes, cuts)
      assert.deepEqual(received.map(Buffer.from), sent.slice(0, received.length).map(Buffer.from))
      const isAtEnd =
        received.reduce((sum, { length }) => sum + toFrame(new Uint8Array(length)).length, 0) === bytes.length
      assert.equal(error === undefined, isAtEnd)
    }),
    propertyParameters(60),
  ))

const handshake = {
  protocol: 4,
  cluster: 'test',
  from: 2,
  to: 1,
  address: '127.0.0.1:1',
  processId: 'x',
  received: 0,
}

/** Handshakes with missing or mutated fields, and arbitrary JSON. */
const handshakes = fc
  .oneof(
    fc.record(
      Object.fromEntries(
        Object.entries({ ...handshake, snapshotBytes: 10 }).map(([name, value]) => [
          name,
          fc.oneof({ weight: 9, arbitrary: fc.constant(value) }, { weight: 1, arbitrary: fc.jsonValue() }),
        ]),
      ),
      { requiredKeys: [] },
    ),
    fc.constant(handshake),
    fc.jsonValue(),
  )
  .map((message) => toFrame(Buffer.from(JSON.stringify(message))))

/** Hostile input: a mix of handshakes, frames and random bytes, possibly truncated. */
const garbage = fc
  .tuple(
    fc.array(fc.oneof(handshakes, fc.uint8Array({ maxLength: 100 }), fc.uint8Array().map(toFrame)), {
      maxLength: 5,
    }),
    fc.nat({ max: 100 }),
  )
  .map(([chunks, cut]) => {
    const bytes = Buffer.concat(chunks)
    return bytes.subarray(0, Math.max(0, bytes.length - Math.max(0, cut - 50)))
  })

function closed(socket: Socket): Promise<void> {
  return new Promise((resolve) =>
    socket
      .on('error', () => {})
      .on('close', () => resolve())
      .resume(),
  )
}

test('admits the unmodified handshake, so that its mutations reach admission', async () => {
  recordedWarnings()
  const address = await freeAddress()
  await startMember({
    id: 1,
    members: new Map([
      [1, address],
      [2, await freeAddress()],
    ]),
  })
  const initialFrames = [toFrame(Buffer.from(JSON.stringify(handshake)))]
  const { signal } = new AbortController()
  const { socket, reply } = await dial({ address, tls: undefined, onSocket() {}, initialFrames, signal })
  onTestFinished(() => void socket.destroy())
  assert.equal(reply.received, 0)
})

test('keeps serving peers despite arbitrary input on unauthenticated connections', async () => {
  recordedWarnings()
  const members = new Map([
    [1, await freeAddress()],
    [2, await freeAddress()],
    [3, await freeAddress()],
  ])
  const member1 = await startMember({ id: 1, members })
  const member3 = await startMember({ id: 3, members })
  await expectToReach(member3, member1, 1)
  const port = Number(members.get(1)?.split(':')[1])
  await fc.assert(
    fc.property(garbage, async (bytes) => {
      const socket = connect(port, '127.0.0.1')
      socket.end(bytes)
      await closed(socket)
      assert.deepEqual(
        member1.received.filter((text) => text !== '3: hello'),
        [],
      )
    }),
    propertyParameters(60),
  )
  await expectToReach(member1, member3, 3)
  await expectToReach(member3, member1, 1)
})

test('an outbound connection terminates on any server response', async () => {
  let response: Uint8Array = new Uint8Array()
  const server = createServer(
    (socket) =>
      void socket
        .on('error', () => {})
        .end(response)
        .resume(),
  )
  const address = await freeAddress()
  await new Promise<void>((resolve) => server.listen(Number(address.split(':')[1]), '127.0.0.1', resolve))
  onTestFinished(() => void server.close())
  await fc.assert(
    fc.property(garbage, async (bytes) => {
      response = bytes
      const { signal } = new AbortController()
      try {
        const to = { address, tls: undefined, onSocket() {}, initialFrames: [toFrame(bytes)], signal }
        await subscribeToPeer(to, parseReply).catch((error) => assert.ok(error instanceof Error))
        const { socket, frames } = await dial(to)
        for await (const _ of frames);
        assert.ok(socket.destroyed)
      } catch (error) {
        assert.ok(error instanceof Error)
      }
    }),
    propertyParameters(60),
  )
})
