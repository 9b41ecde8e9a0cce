/** Checks the example in src/state/kv/README.md against the implementation, byte for byte. */
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { exportSnapshot } from '../../../conformance/src/holdfast/subjects/state-machine-driver.ts'
import { type Command, encodeCommand, resultCodes } from '../../../src/state/kv/index.ts'
import { fileAdapter, startStore } from './adapters.ts'
import { bytes, put } from './file-state/fixtures.ts'

const document = readFileSync(new URL('../../../src/state/kv/README.md', import.meta.url), 'utf8')
const hex = (data: Uint8Array): string => Buffer.from(data).toString('hex')
const commands: readonly Command[] = [
  put('a', 'b', 100),
  { kind: 'cas', key: bytes('a'), expected: null, value: bytes('x') },
  { kind: 'touch', key: bytes('a'), ttlMs: 200 },
  put('c', ''),
  { kind: 'delete', key: bytes('c') },
]

test('documents each command, the canonical stream and the digest', async () => {
  const machine = await startStore(fileAdapter)
  for (const command of commands) {
    const [result] = await machine.execute([command], { time: 5 })
    const checksum = machine.applied().rollingChecksum.toString(16).padStart(8, '0')
    expect(document).toContain([hex(encodeCommand(command)), result?.code, checksum].join('` | `'))
  }
  const [, stream = ''] = /```\n([0-9a-f\n]+)```/.exec(document) ?? []
  expect(stream.replaceAll('\n', '')).toBe(hex((await exportSnapshot(machine)).image))
  expect(document).toContain(`\`${(await machine.digest({ deep: true })).sha256}\``)
})

test('documents the number of each result code', () => {
  for (const [number, code] of resultCodes.entries())
    expect(document.replaceAll('\n', ' ')).toContain(`${number} \`${code}\``)
})
