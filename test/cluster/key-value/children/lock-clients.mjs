/** A member with ten clients that increment a counter under one lock. The parent holds the counter. */
import { setTimeout } from 'node:timers/promises'
import { LockLostError, openKeyValue } from 'holdfast/cluster'

const { PROTOCOL, STATE_DIRECTORY, MEMBER_ID, FOUNDERS, RESOURCE } = process.env

const kv = await openKeyValue({
  protocol: PROTOCOL,
  directory: STATE_DIRECTORY,
  id: Number(MEMBER_ID),
  members: JSON.parse(FOUNDERS),
  backend: MEMBER_ID === '1' ? 'lmdb' : 'file',
  electionTimeoutMs: 500,
  timeoutMs: 2000,
})

async function call(action, query = {}) {
  return await (await fetch(`${RESOURCE}/${action}?${new URLSearchParams(query)}`)).json()
}

async function increment() {
  const floor = await call('highest')
  let token
  try {
    // Ignore the signal, as a paused client effectively does.
    const work = async ({ fencingToken }) => {
      token = fencingToken
      const count = await call('read', { token, floor, member: MEMBER_ID })
      await setTimeout(20)
      await call('write', { token, count: count + 1 })
    }
    await kv.withLock('counter', work, { ttlMs: 1500 })
    await call('succeeded', { token })
  } catch (error) {
    if (!(error instanceof LockLostError)) throw error
    await call('lost', { token })
  }
}

process.on('disconnect', () => process.exit())
await Promise.all(
  Array.from({ length: 10 }, async () => {
    for (;;) await increment()
  }),
)
