import { Registry } from 'prom-client'
import { expect, onTestFinished, test, vi } from 'vitest'
import { createMetrics } from '../../src/metrics/index.ts'

test('exports a thread pool wait that is still in progress', async () => {
  vi.useFakeTimers({ toFake: ['setInterval', 'performance'] })
  onTestFinished(() => void vi.useRealTimers())
  const registry = new Registry()
  createMetrics({ registry })
  expect(await registry.metrics()).toContain('holdfast_thread_pool_wait_seconds 0\n')
  // The probe is submitted after 100 ms, and cannot complete within this call.
  vi.advanceTimersByTime(3100)
  expect(await registry.metrics()).toContain('holdfast_thread_pool_wait_seconds 3\n')
})
