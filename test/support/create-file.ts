import { type Path, writeFullySync } from '../../src/base/files/index.ts'

/** Creates a file with durable content. Its name is durable once the directory is flushed. */
export function createFileSync(path: Path, bytes: Uint8Array): void {
  path.withFile('create-new', (file) => {
    writeFullySync(file, bytes, 0)
    file.flushSync()
  })
}
