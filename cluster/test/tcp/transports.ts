/** Test fixtures: TCP transports on the loopback interface that record the messages they receive. */

import type { PeerAddress, Transport } from 'holdfast/internal/simulation'
import { onTestFinished, vi } from 'vitest'
import { eventually } from '../../../test/support/eventually.ts'
import { type TcpTransport, type TcpTransportOptions, tcpTransport } from '../../src/tcp/index.ts'

export interface TestMember {
  readonly transport: TcpTransport
  /** Connection events, formatted as `id up` or `id down`. */
  readonly links: string[]
  /** The processes that have dialed this member, formatted as `id at address`. */
  readonly greetings: string[]
  /** Received messages, formatted as `from: text`. */
  readonly received: string[]
}

export interface TestMemberOptions extends TcpTransportOptions {
  readonly id: number
  readonly members: ReadonlyMap<number, string>
  readonly cluster?: string
  /** Listen address. Default: this member's address in `members`. */
  readonly address?: string
  readonly listen?: string
  readonly snapshot?: Parameters<Transport['start']>[1]['snapshot']
}

export async function startMember(options: TestMemberOptions): Promise<TestMember> {
  const {
    id,
    members,
    cluster = 'test',
    address = members.get(id),
    snapshot = rejectSnapshot,
    listen,
    tls,
  } = options
  const transport = tcpTransport({ tls, insecure: tls === undefined })
  onTestFinished(() => transport.close())
  const received: string[] = []
  const message = (from: number, bytes: Uint8Array) => received.push(`${from}: ${Buffer.from(bytes)}`)
  const links: string[] = []
  const connected = (peer: number) => links.push(`${peer} up`)
  const disconnected = (peer: number) => links.push(`${peer} down`)
  const greetings: string[] = []
  const greeted = (peer: number, claimed: string) => greetings.push(`${peer} at ${claimed}`)
  await transport.start(
    { id, address, cluster, listen },
    { greeted, message, snapshot, connected, disconnected },
  )
  transport.setPeers(peersOf(id, members))
  return { transport, received, links, greetings }
}

/** Returns the peers that member `id` dials. */
export function peersOf(id: number, members: ReadonlyMap<number, string>): Map<number, PeerAddress> {
  const others = [...members].filter(([peer]) => peer !== id)
  return new Map(others.map(([peer, address]) => [peer, { address, isMember: true }]))
}

async function rejectSnapshot(): Promise<never> {
  throw new Error('unexpected snapshot')
}

/** Retries `check` until it stops throwing. The timeout is long to allow for heavily loaded machines. */
/** Resends a message until it arrives, because messages are dropped while there is no connection. */
export async function expectToReach(from: TestMember, to: TestMember, id: number): Promise<void> {
  const before = to.received.length
  await eventually(() => {
    from.transport.send([id], [Buffer.from('hello')])
    if (to.received.length === before) throw new Error(`member ${id} received no message`)
  })
}

/** Captures process warnings until the current test ends. */
export function recordedWarnings(): string[] {
  const texts: string[] = []
  const spy = vi
    .spyOn(process, 'emitWarning')
    .mockImplementation((warning) => void texts.push(String(warning)))
  onTestFinished(() => spy.mockRestore())
  return texts
}
