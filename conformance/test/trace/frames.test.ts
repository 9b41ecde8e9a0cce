/** Checks which frames of a stack reach a report. */
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { findStack } from '../../src/trace/call-position.ts'
import { parseNativeFrames, parseV8Frames } from '../../src/trace/frames.ts'

// `a:9` is a write of nine bytes to the file `a`, and `a!` is a sync.
test.each([
  ['the same files', 'a b a c', 2, 'a b a', '2'],
  ['other temporary names', 'x1 d x2', 2, 'y1 d y2', '2'],
  ['a replay that was filtered by path', 'a b a', 2, 'a a', '1'],
  ['a recording that was filtered by path', 'a a', 1, 'a b a', '2'],
  ['one more write', 'a:9 a:5', 1, 'a:6 a:9 a:5', undefined],
  ['a sync after the call', 'a:9 a:5', 0, 'a:9 a! a:5', undefined],
  ['a sync after the last call', 'a:9', 0, 'a:9 a!', undefined],
  ['another file', 'left', 0, 'right', undefined],
  ['a sync of another file after the call', 'a', 0, 'a d!', undefined],
  ['another order', 'a b a', 2, 'b a a', undefined],
  ['temporary names in another order', 'x1 x1 x2', 2, 'y1 y2 y2', undefined],
  ['a replay that ends too early', 'a a a', 2, 'a a', undefined],
  ['a replay without calls', 'a', 0, '', undefined],
])('finds a call again, or nothing, with %s', (label, recorded, at, replayed, expected) => {
  const parse = (text: string) =>
    Array.from(text.matchAll(/(\w+):?(\d*)(!?)/g), ([, path = '', size, sync], position) => ({
      name: sync ? 'fsync' : 'write',
      path,
      size: Number(size),
      stack: [`${position}`],
    }))
  const call = {
    calls: parse(recorded),
    at,
    hasVariableName: recorded.includes('x'),
    isFiltered: label.includes('filtered'),
  }
  expect(findStack(call, parse(replayed))[0]).toBe(expected)
})

test("keeps only the store's frames of a V8 stack", () => {
  const inProject = (path: string) => join(process.cwd(), path)
  const stack = [
    'Error',
    `    at Object.apply (${pathToFileURL(inProject('conformance/dist/intercept/node-fs.js'))}:1:2)`,
    '    at WriteStream._write (node:internal/fs/streams:445:5)',
    `    at go$write (${inProject('node_modules/graceful-fs/graceful-fs.js')}:3:4)`,
    `    at Log.append (${pathToFileURL(inProject('my (old) log.mjs'))}?bug=1:5:6)`,
    '    at Array.forEach (<anonymous>)',
    `    at async ${inProject('adapter.ts')}:7:8`,
  ]
  expect(parseV8Frames(stack)).toEqual([
    { function: 'Log.append', file: 'my (old) log.mjs', line: 5 },
    { file: 'adapter.ts', line: 7 },
  ])
})

test('gives no native frames for an interpreter, or for a file without symbols', () => {
  const frame = (binary: string, name: string) => ` > ${binary}(${name}+0x10) [0xfec20]`
  expect(parseNativeFrames([frame(process.execPath, 'uv__fs_work')])).toEqual([])
  expect(parseNativeFrames([frame('/no/such/file', 'append'), ' > /usr/bin/sqlite3() [0x95c8]'])).toEqual([])
})
