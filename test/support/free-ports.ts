/**
 * Reserves loopback ports until this process exits, so that a test can stop a server and start it again.
 *
 * A port from `listen(0)` is not safe, because the kernel may give it to any connection once it is closed.
 * These ports are below the ephemeral range. Other test processes skip them, because this one holds the UDP
 * ports with the same numbers.
 */
import { createSocket } from 'node:dgram'
import { createServer } from 'node:net'

const range = { from: 12_000, to: 29_000 }
const size = range.to - range.from
let next = range.from + ((process.pid * 100) % size)

/** Returns the first of `count` consecutive ports. */
export async function freePorts(count: number): Promise<number> {
  for (let attempts = size / count; attempts > 0; attempts--) {
    const first = next + count <= range.to ? next : range.from
    next = first + count
    const ports = Array.from({ length: count }, (_, offset) => first + offset)
    const areFree = await Promise.all(
      ports.map(async (port) => (await claim(port)) && (await canListen(port))),
    )
    if (areFree.every(Boolean)) return first
  }
  throw new Error(`No ${count} free ports from ${range.from} to ${range.to}`)
}

export async function freeAddress(): Promise<string> {
  return `127.0.0.1:${await freePorts(1)}`
}

function claim(port: number): Promise<boolean> {
  const socket = createSocket('udp4').unref()
  return new Promise((resolve) => {
    socket.once('error', () => socket.close(() => resolve(false)))
    socket.bind(port, '127.0.0.1', () => resolve(true))
  })
}

function canListen(port: number): Promise<boolean> {
  const server = createServer()
  return new Promise((resolve) => {
    server.once('error', () => resolve(false))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
  })
}
