/**
 * A store that opens a varying number of other files before its own. The number repeats every third run, and
 * the file that `?counter=` names counts the runs. It keeps its values in memory. With `?bug`, it invents
 * a value if it cannot write its first file.
 */
import fs from 'node:fs/promises'
import { defineAdapter } from '../../dist/index.js'

const { searchParams } = new URL(import.meta.url)
const counter = searchParams.get('counter')

/** More than the main thread opens, which would otherwise take the fault first. */
const fixedOpens = 500

export default defineAdapter({
  name: 'varying opens',
  kind: 'key-value',
  async open(directory) {
    const run = (await fs.readFile(counter).catch(() => '')).length
    await fs.appendFile(counter, '.')
    for (let at = 0; at < fixedOpens + (run % 3); at++) await (await fs.open(counter)).close()
    const values = {}
    await fs.writeFile(`${directory}/first`, 'data').catch((error) => {
      if (!searchParams.has('bug')) throw error
      values.k1 = 'invented'
    })
    await fs.writeFile(`${directory}/second`, 'data')
    return values
  },
  set(values, { key, value }) {
    values[key] = value
  },
  read: (values) => ({ values }),
  close() {},
})
