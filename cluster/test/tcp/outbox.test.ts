import type { Socket } from 'node:net'
import { PassThrough } from 'node:stream'
import { expect, test } from 'vitest'
import { readFrames, toSharedFrame } from '../../src/tcp/frames.ts'
import { Outbox } from '../../src/tcp/outbox.ts'

test('drops the oldest messages for a slow peer and delivers the rest in order', async () => {
  const socket = new PassThrough({ highWaterMark: 1 })
  const outbox = new Outbox()
  outbox.connect(socket as unknown as Socket)
  const count = 10_000
  for (let at = 0; at < count; at++) outbox.send(toSharedFrame([Buffer.from(`${at}`)]))
  const received: number[] = []
  for await (const message of readFrames(socket, { maxPayloadBytes: 10 })) {
    received.push(Number(Buffer.from(message)))
    if (received.at(-1) === count - 1) break
  }
  expect(received).toEqual(Array.from({ length: 4096 }, (_, at) => count - 4096 + at))
})
