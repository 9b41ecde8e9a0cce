/** Smoke-tests an adapter up front, so that its errors are not reported as bugs in the store. */
import { join } from 'node:path'
import { FailpointRegistry } from 'holdfast/failpoints'
import { AdapterError } from '../adapters/index.ts'
import { type Adapter, loadAdapter } from '../core/adapter.ts'
import { withScratchDirectory } from '../core/scratch.ts'

/**
 * Loads the adapter, then creates, reads and closes a store of each kind.
 *
 * @throws {AdapterError} If any of these steps fails.
 */
export async function checkAdapter(adapterUrl: string): Promise<void> {
  const adapter = await loadAdapter(adapterUrl).catch((error: Error) => {
    throw new AdapterError(`Cannot load the adapter: ${error.message}`, { cause: error })
  })
  if (!isAdapter(adapter))
    throw new AdapterError(`${adapterUrl} exports no adapter: write "export default defineAdapter({ ... })"`)
  try {
    for (const subject of Object.values(adapter.subjects))
      await withScratchDirectory(async (root) => {
        const storage = await subject.open(join(root, 'store'), new FailpointRegistry({ seed: 0 }))
        await storage.observe()
        await storage.close()
      })
  } catch (error) {
    const summary = `Adapter "${adapter.name}" failed to open, read and close an empty store`
    throw new AdapterError(`${summary}: ${(error as Error).message}`, { cause: error })
  }
}

const isAdapter = (value: unknown): value is Adapter =>
  typeof value === 'object' && value !== null && 'subjects' in value
