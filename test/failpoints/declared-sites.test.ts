/** A declaration cannot be undone, so each test loads the module afresh. */
import { beforeEach, expect, test, vi } from 'vitest'

let api: typeof import('../../failpoints/index.ts')
beforeEach(async () => {
  vi.resetModules()
  api = await import('../../failpoints/index.ts')
  return () => void vi.resetModules()
})

const site = {
  name: 'election.vote.before',
  description: 'Before a vote.',
  onReturn: 'None.',
  canHold: false,
}

test('a registry lists a declared site, even if it is older than the declaration', () => {
  const registry = new api.FailpointRegistry()
  api.declareFailpoints([site])
  expect(registry.sites()).toContainEqual(expect.objectContaining(site))
})

test('a declared site cannot be misspelled, nor held if it is synchronous', () => {
  api.declareFailpoints([site])
  const registry = new api.FailpointRegistry()
  expect(() => registry.arm('election.vote.befor', 'return')).toThrow(site.name)
  expect(() => registry.arm(site.name, 'pause')).toThrow(api.FailpointUsageError)
  expect(() => registry.arm(site.name, 'return')).not.toThrow()
})

test.each(['log.commit.before', 'log.commit.befor', 'two words'])(
  'declares no site if one is named %s',
  (name) => {
    expect(() => api.declareFailpoints([site, { ...site, name }])).toThrow(api.FailpointUsageError)
    expect(new api.FailpointRegistry().sites().map(({ name }) => name)).not.toContain(site.name)
  },
)
