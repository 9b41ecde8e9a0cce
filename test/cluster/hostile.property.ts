import assert from 'node:assert/strict'
import { connect, createServer, type Socket } from 'node:net'
import { Readable } from 'node:stream'
import fc from 'fast-check'
import { onTestFinished, test } from 'vitest'
import { dial, listenTo } from '../../src/transport/dial.ts'
import { readFrames, toFrame } from '../../src/transport/frames.ts'
import { parseAnswer } from '../../src/transport/handshake.ts'
import { propertyParameters } from '../property-parameters.ts'
import { expectToReach, freeAddress, recordedWarnings, startMember } from './transports.ts'

const payloadBytesMax = 1000
const payloads = fc.array(fc.uint8Array({ minLength: 1, maxLength: payloadBytesMax }), { maxLength: 8 })

/** What is read from `bytes`, which come in pieces of the given lengths, and then the rest; and the error that it ends in. */
async function read(
  bytes: Buffer,
  lengths: readonly number[],
): Promise<{ came: Uint8Array[]; error: unknown }> {
  const pieces: Buffer[] = []
  let from = 0
  for (const length of [...lengths, bytes.length]) {
    if (from < bytes.length) pieces.push(bytes.subarray(from, from + length))
    from += length
  }
  const came: Uint8Array[] = []
  try {
    for await (const payload of readFrames(Readable.from(pieces), { payloadBytesMax })) came.push(payload)
    return { came, error: undefined }
  } catch (error) {
    return { came, error }
  }
}

const lengths = fc.array(fc.integer({ min: 1, max: 2 * payloadBytesMax }), { maxLength: 20 })

test('law: frames are read as they were sent, however they are cut into pieces', () =>
  fc.assert(
    fc.asyncProperty(payloads, lengths, async (sent, cuts) => {
      const { came, error } = await read(Buffer.concat(sent.map(toFrame)), cuts)
      assert.equal(error, undefined)
      assert.deepEqual(came.map(Buffer.from), sent.map(Buffer.from))
    }),
    propertyParameters(300),
  ))

test('law: of a stream that is cut or changed, only what came before is read', () =>
  fc.assert(
    fc.asyncProperty(payloads, lengths, fc.nat(), fc.boolean(), async (sent, cuts, at, isCut) => {
      const whole = Buffer.concat(sent.map(toFrame))
      const place = at % (whole.length + 1)
      const bytes = isCut ? whole.subarray(0, place) : whole
      if (!isCut && place < whole.length) bytes[place] = (bytes[place] ?? 0) ^ (1 << (at & 7))
      const { came, error } = await read(bytes, cuts)
      assert.deepEqual(came.map(Buffer.from), sent.slice(0, came.length).map(Buffer.from))
      const isAtEnd =
        came.reduce((sum, { length }) => sum + toFrame(new Uint8Array(length)).length, 0) === bytes.length
      assert.equal(error === undefined, isAtEnd)
    }),
    propertyParameters(300),
  ))

const greeting = {
  protocol: 1,
  cluster: 'test',
  from: 2,
  to: 1,
  address: '127.0.0.1:1',
  process: 'x',
  membersIndex: 0,
  have: 0,
}

/** A greeting as it should be, with other values here and there, or any JSON. */
const greetings = fc
  .oneof(
    fc.record(
      Object.fromEntries(
        Object.entries({ ...greeting, snapshotBytes: 10 }).map(([name, value]) => [
          name,
          fc.oneof({ weight: 9, arbitrary: fc.constant(value) }, { weight: 1, arbitrary: fc.jsonValue() }),
        ]),
      ),
      { requiredKeys: [] },
    ),
    fc.constant(greeting),
    fc.jsonValue(),
  )
  .map((said) => toFrame(Buffer.from(JSON.stringify(said))))

/** What a stranger sends: greetings, frames and garbage, cut off somewhere. */
const garbage = fc
  .tuple(
    fc.array(fc.oneof(greetings, fc.uint8Array({ maxLength: 100 }), fc.uint8Array().map(toFrame)), {
      maxLength: 5,
    }),
    fc.nat({ max: 100 }),
  )
  .map(([parts, cut]) => {
    const bytes = Buffer.concat(parts)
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

test('law: whatever strangers send, a member goes on with its members', async () => {
  recordedWarnings()
  const members = new Map([
    [1, await freeAddress()],
    [2, await freeAddress()],
    [3, await freeAddress()],
  ])
  const one = await startMember({ id: 1, members })
  const three = await startMember({ id: 3, members })
  await expectToReach(three, one, 1)
  const port = Number(members.get(1)?.split(':')[1])
  await fc.assert(
    fc.asyncProperty(garbage, async (bytes) => {
      const socket = connect(port, '127.0.0.1')
      socket.end(bytes)
      await closed(socket)
      assert.deepEqual(
        one.received.filter((text) => text !== '3: hello'),
        [],
      )
    }),
    propertyParameters(300),
  )
  await expectToReach(one, three, 3)
  await expectToReach(three, one, 1)
})

test('law: whatever answers where a member should be, connecting ends', async () => {
  let answer: Uint8Array = new Uint8Array()
  const server = createServer(
    (socket) =>
      void socket
        .on('error', () => {})
        .end(answer)
        .resume(),
  )
  const address = await freeAddress()
  await new Promise<void>((resolve) => server.listen(Number(address.split(':')[1]), '127.0.0.1', resolve))
  onTestFinished(() => void server.close())
  await fc.assert(
    fc.asyncProperty(garbage, async (bytes) => {
      answer = bytes
      const { signal } = new AbortController()
      try {
        const to = { address, tls: undefined, say: [toFrame(bytes)], signal }
        await listenTo(to, parseAnswer).catch((error) => assert.ok(error instanceof Error))
        const { socket, frames } = await dial(to)
        for await (const _ of frames);
        assert.ok(socket.destroyed)
      } catch (error) {
        assert.ok(error instanceof Error)
      }
    }),
    propertyParameters(300),
  )
})
