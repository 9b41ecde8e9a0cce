/** A key-value store that writes two equal files without a sync, and does not open if they differ. */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

export default defineAdapter({
  name: 'twins',
  kind: 'key-value',
  maxValueBytes: 100,
  open(directory) {
    const paths = ['data', 'copy'].map((name) => join(directory, name))
    for (const path of [...paths, directory]) withFile(path, path === directory ? 'r' : 'a', fs.fsyncSync)
    const [data, copy] = paths.map((path) => fs.readFileSync(path, 'utf8'))
    if (data !== copy) throw new Error('the files differ')
    return { paths, values: JSON.parse(data || '{}') }
  },
  set({ paths, values }, { key, value }) {
    values[key] = value
    const text = JSON.stringify(values).padEnd(1024)
    for (const path of paths) withFile(path, 'r+', (file) => fs.writeFileSync(file, text))
  },
  read: ({ values }) => ({ values }),
})
