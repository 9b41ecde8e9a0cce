/** The run without an adapter, which `npm start` makes: a quick sample of faults on Holdfast's own stores. */

export const builtInAdapterUrls: readonly string[] = [
  'log',
  'file-state-machine',
  'lmdb-log',
  'lmdb-state-machine',
].map((name) => new URL(`../holdfast/stores/${name}.js`, import.meta.url).href)

/** The calls that differ between two runs of one history, so that a fault reaches them only by chance. */
export const builtInGaps: Readonly<Record<string, string>> = {
  '/^untested: .* of store.holdfast.lock /': 'a timer records the durable end',
  '/^untested: EIO at statx of store.segment/': 'a timer checks that the files are still linked',
  '/^untested: .* of store.(new|value|checkpoint)-/':
    'the thread pool writes these files while other calls run',
  '/^untested: ENOSPC at writev of .*data.mdb /':
    'the time of a commit decides which of its pages are adjacent',
  '/^untested: short write /': 'the size limit covers all files for one step, so it may hit another write',
}
