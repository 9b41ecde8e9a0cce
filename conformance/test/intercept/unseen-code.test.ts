/** Fails when a release of Node.js adds a function that the `node` recorder knows nothing about. */
import fs from 'node:fs'
import { expect, test } from 'vitest'
import { operations } from '../../src/intercept/operations.ts'
import { unrecordedFunctions } from '../../src/intercept/unseen-code.ts'

const reading = 'exists glob openAsBlob readlink realpath statfs unwatchFile watch watchFile'
const changingOnlyMetadata = 'chmod fchmod lchmod chown fchown lchown utimes futimes lutimes'
const usingRecordedFunctions = 'createReadStream createWriteStream'

test('every function of node:fs is recorded, makes the tests switch to strace, or changes no content', () => {
  const harmless = [reading, changingOnlyMetadata, usingRecordedFunctions].join(' ').split(' ')
  const known = new Set([...Object.keys(operations), ...unrecordedFunctions, ...harmless])
  const functions = [fs, fs.promises]
    .flatMap((owner) => Object.entries(owner))
    .filter(([name, value]) => /^[a-z]/.test(name) && typeof value === 'function')
    .map(([name]) => name.replace(/Sync$/, ''))
  expect(new Set(functions).difference(known)).toEqual(new Set())
})
