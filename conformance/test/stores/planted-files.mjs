/** A key-value store with one file for each key. The variable BUGS lists the bugs to plant. */
import fs from 'node:fs'
import { defineAdapter } from '../../dist/index.js'

const bugs = process.env.BUGS.split(' ')

function sync(path) {
  const descriptor = fs.openSync(path, 'r')
  fs.fsyncSync(descriptor)
  fs.closeSync(descriptor)
}

function save(directory, name, value, isInPlace) {
  const path = `${directory}/${name}.${isInPlace ? 'json' : 'new'}`
  fs.writeFileSync(path, JSON.stringify(value))
  if (!bugs.includes('no-sync') || name === 'format') sync(path)
  fs.renameSync(path, `${directory}/${name}.json`)
  sync(directory)
}

function load(directory, name) {
  try {
    return JSON.parse(fs.readFileSync(`${directory}/${name}.json`, 'utf8'))
  } catch {
    throw new Error('corrupt file')
  }
}

export default defineAdapter({
  name: 'files',
  kind: 'key-value',
  maxValueBytes: 200,
  open(directory) {
    if (!fs.existsSync(`${directory}/format.json`))
      save(directory, 'format', 1, bugs.includes('create-in-place'))
    // A kill may have left it unsynced, which would be a second bug.
    sync(`${directory}/format.json`)
    sync(directory)
    const names = fs.readdirSync(directory).flatMap((file) => file.match(/^\w+(?=\.json)/) ?? [])
    const { format: _, ...values } = Object.fromEntries(names.map((name) => [name, load(directory, name)]))
    return { directory, values }
  },
  set({ directory, values }, { key, value }) {
    save(directory, key, value, bugs.includes('set-in-place'))
    if (bugs.includes('format-in-place')) save(directory, 'format', 1, true)
    values[key] = value
  },
  read: ({ values }) => ({ values }),
})
