/** An application may configure cbor-x for itself. That cannot be undone, so it happens in a child process. */
import { spawnSync } from 'node:child_process'
import { expect, test } from 'vitest'

test.for([
  "await import('cbor-x')",
  "await import('cbor-x/encode')",
  "require('cbor-x')",
  "require('cbor-x/decode-no-eval')",
])('the settings of %s change neither the bytes nor the values', (load) => {
  const program = `
    import assert from 'node:assert/strict'
    import { createRequire } from 'node:module'
    import { createCborCodec } from 'holdfast'
    const require = createRequire(import.meta.url)
    const codec = createCborCodec()
    const value = [new Date(1e12), new Array(20).fill(1), new Set([1]), new Map([[1, 2], [3, 4]]), { a: 1, b: 2 }]
    const bytes = codec.encode(value)
    const { addExtension, setSizeLimits } = ${load}
    setSizeLimits({ maxArraySize: 1, maxMapSize: 1, maxObjectSize: 1 })
    for (const [Class, tag] of [[Date, 1], [Set, 258]])
      addExtension({ Class, tag, encode: (_, encode) => encode(0), decode: () => 'changed' })
    for (const each of [codec, createCborCodec()])
      assert.deepEqual([each.encode(value), each.decode(bytes.slice())], [bytes, value])`
  const { status, stderr } = spawnSync(process.execPath, ['--input-type=module', '-e', program], {
    encoding: 'utf8',
  })
  expect({ status, stderr }).toEqual({ status: 0, stderr: '' })
})
