/**
 * The usual fix for each kind of cause that a diagnosis can name. A failure whose cause is not known has
 * none. `test/run/remedies.slow.ts` follows each of them in a small store.
 */
export const remedies = {
  'unsynced file':
    'Sync the file with fsync or fdatasync, and wait for that before the call returns. ' +
    'If the file is then renamed, sync it before the rename.',
  'unsynced directory':
    'Syncing a file does not make its name durable. After creating, renaming or deleting a file, ' +
    'open its directory and fsync that, before the store goes on.',
  'unsynced recovery':
    'After a kill, the store can recover a change that is only in the page cache, and then build on it. ' +
    'When opening, sync the files that the store recovers and their directory, before it creates any other file.',
  'unsynced close':
    'After a clean close, the store trusts a file that a power failure can still undo. ' +
    'In close, sync that file before renaming it or recording that the shutdown was clean.',
  'torn write':
    'A crash can leave any part of an unsynced write, so give each record a checksum that zeros do not pass, ' +
    'and when opening, truncate the log at the first bad record and sync it. ' +
    'To replace data, write and sync a new copy first, and only then switch to it, as with a rename.',
  'valid zeros':
    'The store recovers if the lost bytes are garbage, but here they read as zeros, and zeros must not be a valid ' +
    'record. The CRC-32 of nothing is 0, so let the checksum cover the lengths too, and truncate the log at zeros ' +
    'as at any bad record. If the records have no checksum yet, add one.',
  'stale file':
    'A crash can leave a temporary file behind, and the same step finds it when it runs again. ' +
    'Empty that file before writing to it, as with O_TRUNC, or delete it when opening.',
  'interrupted steps':
    'A crash can stop the store between any two system calls, so opening must handle what each of them leaves, ' +
    'such as an empty file or a stale lock. ' +
    'Never rewrite a file in place: write and sync a new file, rename it over the old one, and sync the directory.',
  'early return':
    'The call returns while its change is still in memory. ' +
    'Write the change and sync it, and wait for both before returning.',
  'ignored read error':
    'The store takes a file that it cannot read for a missing or empty one, as existsSync does. ' +
    'Treat only ENOENT as a missing file, and throw every other error.',
  'ignored short write':
    'A write can store only some of its bytes without an error, for example on a full disk. ' +
    'Check the count that it returns, and write the rest in a loop.',
  'ignored error':
    'The call succeeded although a system call failed. ' +
    'Throw the error instead, and refuse all calls until the store is reopened.',
  'failed sync':
    'After a failed sync, Linux keeps the data readable but never writes it, so syncing again does not help, ' +
    'even after a restart. Throw the error and refuse all calls until the store is reopened; when opening, ' +
    'write the last records again, and then sync their file and its directory.',
  'failed step':
    'A call that fails halfway can leave the files and the memory of the store in disagreement. ' +
    'Refuse all calls until the store is reopened, and recover from the files as after a crash.',
  'close after an error':
    'After an error, what the store has in memory may not match its files. ' +
    'In that case, let close release its resources without writing anything.',
  'hang after an error':
    'A call waits for work that the error has ended. ' +
    'When a system call fails, reject every call that waits for it, and release its locks.',
  'undetected corruption':
    'Verify a checksum of all data before using it, and check that each file is present, complete and under its ' +
    'own name. If not, throw an error of your own, or remove detectsCorruption from the adapter.',
  race:
    'The usual cause is that calls overlap, and finish their writes in the wrong order. ' +
    'Put the calls in a queue, so that each starts after the one before it has finished.',
  'state in the process':
    'The store keeps something, such as a cache, in a global variable. ' +
    'Keep it in the store that open returns, or clear it when opening.',
} as const

export type Remedy = keyof typeof remedies
