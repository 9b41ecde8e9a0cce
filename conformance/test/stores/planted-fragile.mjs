/**
 * A key-value store that makes every kind of system call, and never opens again once one of them has failed.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { defineAdapter } from '../../dist/index.js'
import { withFile } from './with-file.mjs'

function save(directory, text) {
  const [path, scratch] = [join(directory, 'db'), join(directory, 'scratch')]
  fs.writeFileSync(`${path}.new`, `${text} `)
  fs.truncateSync(`${path}.new`, Buffer.byteLength(text))
  withFile(`${path}.new`, 'r', fs.fsyncSync)
  fs.renameSync(`${path}.new`, path)
  withFile(directory, 'r', fs.fsyncSync)
  fs.readFileSync(path)
  for (const [create, remove] of [
    [() => fs.mkdirSync(scratch), fs.rmdirSync],
    [() => fs.linkSync(path, scratch), fs.unlinkSync],
    [() => fs.symlinkSync('db', scratch), fs.unlinkSync],
  ]) {
    create()
    remove(scratch)
  }
  fs.statSync(path)
}

export default defineAdapter({
  name: 'fragile',
  kind: 'key-value',
  maxValueBytes: 100,
  open(directory) {
    const names = fs.readdirSync(directory)
    if (names.includes('damaged')) throw new Error('the store is damaged')
    fs.rmSync(join(directory, 'scratch'), { recursive: true, force: true })
    fs.writeFileSync(join(directory, 'version'), '1')
    withFile(directory, 'r', fs.fsyncSync)
    return {
      directory,
      values: names.includes('db') ? JSON.parse(fs.readFileSync(join(directory, 'db'))) : {},
    }
  },
  set({ directory, values }, { key, value }) {
    try {
      save(directory, JSON.stringify({ ...values, [key]: value }))
    } catch (error) {
      fs.mkdirSync(join(directory, 'damaged'))
      throw error
    }
    values[key] = value
  },
  read: ({ values }) => ({ values }),
})
