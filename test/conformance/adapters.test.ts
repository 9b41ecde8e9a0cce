/** Checks the error messages for invalid adapters. */
import { expect, test } from 'vitest'
import { commandUrl, defineAdapter } from '../../conformance/src/adapters/index.ts'

const valid = { name: 'mine', kind: 'log', open: () => 0, append: () => 0, read: () => ({ entries: [] }) }

test.each([
  [{ kind: 'logs' }, 'Unknown kind "logs": expected one of log, key-value, raft, paxos'],
  [{ read: undefined }, 'Adapter "mine" of kind log is missing required methods: read'],
  [{ apend: () => 0 }, 'Adapter "mine" of kind log has unknown property "apend"'],
])('defineAdapter() rejects %o', (overrides, message) => {
  expect(() => defineAdapter({ ...valid, ...overrides } as never)).toThrow(message)
})

test.each([
  ['echo hello', 'Invalid reply to hello: expected a JSON object, got hello'],
  ['sh -c "echo no such file >&2"', 'exited before replying to hello: no such file'],
])('rejects a command that does not implement the line protocol: %s', async (command, message) => {
  await expect(commandUrl(command)).rejects.toThrow(message)
})
