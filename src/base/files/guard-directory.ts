import { decorate } from './file-system.ts'
import { Path } from './path.ts'

/**
 * Returns the existing `directory` on a wrapper of its file system. Once the directory has been removed or
 * replaced, the wrapper refuses every path-based change, such as a rename, an unlink or an open for writing.
 * Otherwise a previous owner could overwrite or delete the files of the next one.
 *
 * A refused call fails with `ENOENT`. Reads and open files are not affected, so commits pay nothing.
 */
export function guardDirectory(directory: Path): Path {
  const { fileSystem } = directory
  const original = directory.stat()

  function guarded<A extends unknown[], R>(syscall: string, call: (...args: A) => R): (...args: A) => R {
    return (...args) => {
      const found = directory.stat()
      if (found?.inode === original?.inode && found?.device === original?.device) return call(...args)
      const message = `${directory} was removed or replaced after it was opened`
      throw Object.assign(new Error(message), { code: 'ENOENT', syscall })
    }
  }

  const open = fileSystem.openSync.bind(fileSystem)
  const openToChange = guarded('open', open)
  return new Path(
    directory.absolute,
    decorate(fileSystem, {
      openSync: (path, mode) => (mode === 'read' ? open(path, mode) : openToChange(path, mode)),
      mkdirSync: guarded('mkdir', fileSystem.mkdirSync.bind(fileSystem)),
      rmdirSync: guarded('rmdir', fileSystem.rmdirSync.bind(fileSystem)),
      unlinkSync: guarded('unlink', fileSystem.unlinkSync.bind(fileSystem)),
      renameSync: guarded('rename', fileSystem.renameSync.bind(fileSystem)),
    }),
  )
}
