/** Test files share their worker, so no test may leave a fake clock, a spy or a variable behind. */
import { beforeEach, vi } from 'vitest'

// Unlike `afterEach`, this runs after the cleanups of the test itself, which may still need its clock.
beforeEach(({ onTestFinished }) =>
  onTestFinished(() => {
    vi.restoreAllMocks()
    vi.useRealTimers()
    vi.unstubAllEnvs()
  }),
)
