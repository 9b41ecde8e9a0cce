/** A key-value member that tells its parent how often it has failed and repaired itself. */
import { writeSync } from 'node:fs'
import { openKeyValue, tcpTransport } from 'holdfast-cluster'

const { STATE_DIRECTORY, MEMBER_ID, FOUNDERS, ADDRESS, PROTOCOL, BACKEND } = process.env
const counts = { failed: 0, repaired: 0 }

function exit({ code, message }) {
  writeSync(2, `\nstopped: ${code} ${message}\n`)
  process.exit(1)
}

const opening = openKeyValue({
  protocol: PROTOCOL,
  backend: BACKEND,
  directory: STATE_DIRECTORY,
  id: Number(MEMBER_ID),
  members: JSON.parse(FOUNDERS),
  transport: tcpTransport({ insecure: true }),
  address: ADDRESS,
  create: 'if-cluster-is-new',
  timeoutMs: 5000,
  snapshotAfterBytes: 200_000,
  onEvent: ({ kind }) => void (kind in counts && counts[kind]++),
  onFailed: exit,
}).catch(exit)

const calls = {
  write: (kv, { key, value }) => kv.put(key, value.padEnd(2000), { idempotencyKey: value }),
  read: async (kv, { key }) => (await kv.get(key))?.value.toString().trimEnd(),
  digest: async (kv) => (await kv.digest()).sha256,
  counts: () => counts,
  snapshot: (kv) => kv.member.snapshot(),
  add: (kv, { id, address }) => kv.member.members.add(id, address),
  remove: (kv, { id }) => kv.member.members.remove(id),
  close: (kv) => kv.close(),
}

process.on('message', async ({ call, kind, ...payload }) => {
  try {
    process.send({ call, result: await calls[kind](await opening, payload) })
  } catch ({ code, message }) {
    process.send({ call, error: { code, message } })
  }
})
process.on('disconnect', () => process.exit())
