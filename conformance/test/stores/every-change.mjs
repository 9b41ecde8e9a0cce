/** A store that changes files in every way that `node:fs` offers. It keeps its values in memory. */
import fs from 'node:fs'
import { defineAdapter } from '../../dist/index.js'

function changeFiles(directory) {
  const [file, copy, link, symlink, folder] = ['file', 'copy', 'link', 'symlink', 'folder'].map(
    (name) => `${directory}/${name}`,
  )
  const descriptor = fs.openSync(file, 'w')
  try {
    fs.writeSync(descriptor, 'data')
    fs.ftruncateSync(descriptor, 1)
    fs.fsyncSync(descriptor)
  } finally {
    fs.closeSync(descriptor)
  }
  // The copy is longer than the write above, so that a limit on the size of files can cut it short.
  fs.copyFileSync(`${directory}/source`, copy)
  fs.linkSync(file, link)
  fs.symlinkSync('file', symlink)
  fs.renameSync(copy, file)
  fs.mkdirSync(folder)
  fs.rmdirSync(folder)
  for (const path of [file, link, symlink]) fs.unlinkSync(path)
}

export default defineAdapter({
  name: 'every change',
  kind: 'key-value',
  open(directory) {
    fs.writeFileSync(`${directory}/source`, Buffer.alloc(4096, 1))
    return { directory, values: {} }
  },
  set({ directory, values }, { key, value }) {
    changeFiles(directory)
    values[key] = value
  },
  read: ({ values }) => ({ values }),
  close() {},
})
