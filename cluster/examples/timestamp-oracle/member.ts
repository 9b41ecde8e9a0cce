// One member of the timestamp oracle. start.ts launches three. To run one by hand: node member.ts 4
import { createServer, type IncomingMessage, type OutgoingHttpHeaders } from 'node:http'
import { inspect } from 'node:util'
import { failpoints, serveFailpoints } from 'holdfast/failpoints'
import { createMetrics } from 'holdfast/metrics'
import { clusterComponents, openMember, tcpTransport } from 'holdfast-cluster'
import { Registry } from 'prom-client'
import { Oracle } from './oracle.ts'
import { founders, settingsOf } from './settings.ts'

type Reply = [status: number, body: string | bigint, headers?: OutgoingHttpHeaders]

const id = Number(process.argv[2])
const { directory, address, httpPort, failpointPort } = settingsOf(id)
const registry = new Registry()
const oracle = new Oracle()

const member = await openMember({
  protocol: 'paxos',
  directory,
  create: 'if-cluster-is-new',
  id,
  address,
  cluster: 'oracle',
  members: Object.fromEntries(founders.map((founder) => [founder, settingsOf(founder).address])),
  // For a demonstration only: any local user can join. In production, pass `tls`.
  transport: tcpTransport({ insecure: true }),
  machine: oracle.machine,
  observer: createMetrics({ registry, components: clusterComponents }),
  // The state is one number, so frequent snapshots are cheap and keep the log short.
  snapshotAfterBytes: 64 * 1024,
  onEvent(event) {
    const error = 'error' in event && event.error instanceof Error ? event.error.message : undefined
    process.stdout.write(`${JSON.stringify({ member: id, ...event, error })}\n`)
  },
  onFailed(error) {
    process.stderr.write(`${inspect(error)}\n`)
    process.exit(1)
  },
})

async function timestamp(): Promise<Reply> {
  const { leader } = member.status
  if (leader === id) return [200, await oracle.next(member)]
  if (leader === undefined) return [503, 'No leader is known. Try again']
  return [
    307,
    `Member ${leader} is the leader`,
    { location: `http://127.0.0.1:${settingsOf(leader).httpPort}/timestamp` },
  ]
}

const mapsAsObjects = (_: string, value: unknown) =>
  value instanceof Map ? Object.fromEntries(value) : value

async function handle({ method, url = '/' }: IncomingMessage): Promise<Reply> {
  if (url === '/timestamp') return await timestamp()
  if (url === '/metrics') return [200, await registry.metrics(), { 'content-type': registry.contentType }]
  if (url === '/status') return [200, JSON.stringify(member.status, mapsAsObjects)]
  const [, oldId, newId] = /^\/replace\/([1-9])\/([1-9])$/.exec(url)?.map(Number) ?? []
  if (method !== 'POST' || oldId === undefined || newId === undefined)
    return [404, 'Expected /timestamp, /status, /metrics or POST /replace/OLD/NEW']
  await member.members.remove(oldId)
  await member.members.add(newId, settingsOf(newId).address)
  return [200, `Replaced member ${oldId} with member ${newId}`]
}

// Any local process can crash the member through this port. Omit it in production.
await serveFailpoints({ registry: failpoints, port: failpointPort })

createServer(async (request, response) => {
  const [status, body, headers] = await handle(request).catch(
    (error: NodeJS.ErrnoException): Reply => [
      error.code === 'HOLDFAST_INVALID_ARGUMENT' ? 400 : 503,
      error.message,
    ],
  )
  response.writeHead(status, headers).end(`${body}\n`)
}).listen(httpPort, '127.0.0.1')

// `disconnect` means that start.ts has exited.
const stop = () => member.close().then(() => process.exit())
for (const event of ['SIGINT', 'SIGTERM', 'disconnect']) process.on(event, stop)
if (process.connected === false) await stop()
