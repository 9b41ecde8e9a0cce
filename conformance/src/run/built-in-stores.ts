/** The run without an adapter, which `npm start` makes: a quick sample of faults on Holdfast's own stores. */

export const builtInAdapterUrls: readonly string[] = [
  'log',
  'shared-log',
  'file-state-machine',
  'lmdb-log',
  'lmdb-state-machine',
].map((name) => new URL(`../holdfast/stores/${name}.js`, import.meta.url).href)
