import { vi } from 'vitest'

export function eventually(check: () => void): Promise<void> {
  return vi.waitFor(check, 60_000)
}
