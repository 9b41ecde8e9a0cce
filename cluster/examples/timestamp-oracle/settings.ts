import { join } from 'node:path'

const port = Number(process.env['PORT'] ?? 8100)
const dataDirectory = process.env['DATA'] ?? join(import.meta.dirname, 'data')

export const founders = [1, 2, 3]

/** Returns the directory and ports of a member with an ID from 1 to 9. */
export function settingsOf(id: number) {
  return {
    directory: join(dataDirectory, `node-${id}`),
    httpPort: port + id,
    address: `127.0.0.1:${port + 10 + id}`,
    failpointPort: port + 20 + id,
  }
}
