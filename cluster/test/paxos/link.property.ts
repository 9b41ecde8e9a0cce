import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { SeededRandom } from '../../../failpoints/index.ts'
import { propertyParameters } from '../../../test/support/property-parameters.ts'
import { SessionLink } from '../../src/paxos/link.ts'
import { decodePacket, encodePacket, type Packet } from '../../src/paxos/packet.ts'

/** Each message holds the sender's session number, its position in that session, and its length. */
class Endpoint {
  readonly wire: Packet[] = []
  link: SessionLink
  sent = 0
  received = 0
  #epoch = 0
  #session = 0
  #peerSession = 0

  constructor() {
    this.link = this.restart()
  }

  restart(): SessionLink {
    this.link = new SessionLink({
      nextEpoch: () => ++this.#epoch,
      maxSilentTicks: 20,
      transmit: (packet) => this.wire.push(decodePacket(Buffer.concat(encodePacket(packet))) as Packet),
      onSessionChanged: () => {
        this.#session += 1
        this.sent = 0
        this.received = 0
      },
      deliver: (_, message) => {
        const fields = JSON.parse(Buffer.from(message).toString())
        if (this.received === 0) {
          expect(fields[0]).toBeGreaterThan(this.#peerSession)
          this.#peerSession = fields[0]
        }
        expect(fields).toEqual([this.#peerSession, this.received++, message.length])
      },
    })
    return this.link
  }

  send(bytes: number): void {
    const message = Buffer.from(JSON.stringify([this.#session, this.sent++, bytes]).padEnd(bytes))
    this.link.send('paxos', [message.subarray(0, 5), message.subarray(5, 40_000), message.subarray(40_000)])
  }
}

function exchange(a: Endpoint, b: Endpoint, ticks: number): void {
  for (let tick = 0; tick < ticks; tick++)
    for (const [from, to] of [
      [a, b],
      [b, a],
    ] as const) {
      from.link.tick()
      for (const packet of from.wire.splice(0)) to.link.receive(packet)
    }
}

test('a session delivers a prefix of its messages in order, and all of them once the network heals', async () => {
  const run = (seed: number): void => {
    const random = new SeededRandom(seed)
    const [a, b] = [new Endpoint(), new Endpoint()]
    for (let step = 0; step < 800; step++) {
      const [from, to] = random.chance(0.5) ? [a, b] : [b, a]
      const action = random.weighted({
        deliver: 150,
        copy: 20,
        lose: 20,
        send: 40,
        tick: 20,
        reset: 1,
        restart: 1,
      })
      const position = random.integer(0, from.wire.length - 1)
      const packet = from.wire[position]
      if (action === 'deliver' || action === 'lose') from.wire.splice(position, 1)
      if (packet && (action === 'deliver' || action === 'copy')) to.link.receive(packet)
      if (action === 'send') from.send(random.chance(0.9) ? 30 : random.pick([32_768, 32_769, 70_000]))
      if (action === 'tick' || action === 'reset') from.link[action]()
      if (action === 'restart') from.restart()
    }
    exchange(a, b, 30)
    expect([a.link.isConnected, b.link.isConnected, a.received, b.received]).toEqual([
      true,
      true,
      b.sent,
      a.sent,
    ])
  }
  await fc.assert(fc.property(fc.nat(), run), propertyParameters(6))
})

test('carries a message above the size limit of the TCP transport, one window at a time', () => {
  const [a, b] = [new Endpoint(), new Endpoint()]
  exchange(a, b, 2)
  a.send(65 * 2 ** 20)
  expect(a.wire.reduce((sum, { payload }) => sum + payload.length, 0)).toBe(8 * 2 ** 20)
  exchange(a, b, 10)
  expect(b.received).toBe(1)
})
