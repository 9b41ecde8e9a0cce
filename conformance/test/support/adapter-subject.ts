import { expect } from 'vitest'
import { defineAdapter, storageKinds } from '../../src/adapters/index.ts'
import type { AnySubject } from '../../src/core/subject.ts'

const unused = (): never => expect.unreachable()

/** Returns the model of an adapter that has every call of its kind. Its store cannot be opened. */
export function adapterSubject(kind: keyof typeof storageKinds, options: object = {}): AnySubject {
  const methods = Object.fromEntries(Object.keys(storageKinds[kind].calls).map((name) => [name, unused]))
  const { subjects } = defineAdapter({ name: 'model', kind, open: unused, ...methods, ...options } as never)
  return subjects[kind] as AnySubject
}
