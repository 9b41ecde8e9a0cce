/** The public functions outside the stores refuse a misspelled option, as the stores do. */
import { Registry } from 'prom-client'
import { expect, test } from 'vitest'
import { runCommandLine } from '../../src/api/cli.ts'
import { FailpointRegistry, FailpointUsageError, serveFailpoints } from '../../src/api/failpoints.ts'
import { InvalidArgumentError } from '../../src/api/holdfast.ts'
import { createMetrics } from '../../src/api/metrics.ts'

const registry = new FailpointRegistry()
const calls: [string, new (...args: never[]) => Error, (extra: object) => unknown][] = [
  ['createMetrics', InvalidArgumentError, (extra) => createMetrics({ registry: new Registry(), ...extra })],
  [
    'runCommandLine',
    InvalidArgumentError,
    (extra) => runCommandLine({ name: 'a', description: 'b', version: '1', ...extra }),
  ],
  ['new FailpointRegistry', FailpointUsageError, (extra) => new FailpointRegistry(extra)],
  [
    'whenHeld',
    FailpointUsageError,
    (extra) => registry.whenHeld('log.journal.write', { signal: AbortSignal.abort(), ...extra }),
  ],
  ['serveFailpoints', FailpointUsageError, (extra) => serveFailpoints({ registry, port: 0, ...extra })],
]

test.each(calls)('%s refuses an unknown option', async (_, type, call) => {
  const result = (async () => call({ misspelled: 1 }))()
  await expect(result).rejects.toThrow(type)
  await expect(result).rejects.toThrow('Unknown option "misspelled": expected one of')
})

test('createMetrics refuses missing options and a mistyped perLog, and registers nothing', () => {
  const metrics = new Registry()
  for (const options of [undefined, { registry: metrics, perLog: 'false' }])
    expect(() => createMetrics(options as never)).toThrow(InvalidArgumentError)
  expect(metrics.getMetricsAsArray()).toEqual([])
})
