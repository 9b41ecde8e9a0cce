import { expect, test, vi } from 'vitest'
import { formatReplayCommand } from '../../src/run/options.ts'

test.each([
  [
    'linux',
    "NODE_OPTIONS='--import tsx' npx --no-install holdfast-conformance 'my store.ts' --replay 'a:1,2+'",
  ],
  [
    'win32',
    'npx "--node-options=--import tsx" --no-install holdfast-conformance "my store.ts" --replay "a:1,2+"',
  ],
] as const)('quotes the replay command for the shells of %s', (platform, command) => {
  vi.spyOn(process, 'platform', 'get').mockReturnValue(platform)
  vi.stubEnv('NODE_OPTIONS', '--import tsx')
  // The loader flags of this process, which are Vitest's, follow the variable.
  const printed = formatReplayCommand({ adapter: 'my store.ts' }, 'a:1,2+')
  expect(printed.replace(/(?<=tsx).*(?=['"] (npx )?--no-install holdfast-conformance )/, '')).toBe(command)
})
