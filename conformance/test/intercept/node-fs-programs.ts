/** Generates programs that use `node:fs` in all of its forms. */
import fs from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { finished, pipeline } from 'node:stream/promises'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import * as fc from 'fast-check'

export const forms = ['blocking', 'callback', 'promise'] as const
type Form = (typeof forms)[number]

/** Node.js 26.0 ignores the option `buffer` of `readFile`. */
const probe = Buffer.alloc(100_000)
const fillsGivenBuffer = fs.readFileSync(import.meta.filename, { buffer: probe }).buffer === probe.buffer

const methodNames: Record<string, string> = { fsync: 'sync', fdatasync: 'datasync', ftruncate: 'truncate' }

/** Calls a function in one of its forms. `target` is a path, or what `open` has returned in that form. */
export async function call(form: Form, name: string, target: unknown, ...args: unknown[]): Promise<unknown> {
  if (form === 'blocking') return Reflect.get(fs, `${name}Sync`)(target, ...args)
  if (form === 'callback') return await promisify(Reflect.get(fs, name))(target, ...args)
  const method = Reflect.get(Object(target), methodNames[name] ?? name)
  const isHandle = typeof target === 'object' && !(target instanceof URL) && !Buffer.isBuffer(target)
  return await (isHandle ? method.apply(target, args) : Reflect.get(fs.promises, name)(target, ...args))
}

const path = fc.constantFrom<string>('a', 'a', 'b', 'd', 'd/a', 'd/e/f')
const text = fc.constantFrom('x', 'héllo', '0123456789'.repeat(60))
const step = fc.record({
  form: fc.constantFrom(...forms),
  path,
  other: path,
  text,
  number: fc.nat(5),
  position: fc.constantFrom(null, 0, 3, 700),
  flush: fc.boolean(),
  encoding: fc.constantFrom(undefined, 'utf8', 'utf-8', 'UTF8', 'latin1'),
  isText: fc.boolean(),
  flag: fc.constantFrom(
    'w',
    'w+',
    'a',
    'a+',
    'r+',
    'r',
    'wx',
    'as',
    'rs+',
    fs.constants.O_RDWR | fs.constants.O_CREAT,
    fs.constants.O_RDWR | fs.constants.O_CREAT | fs.constants.O_DSYNC,
  ),
})
type Step = typeof step extends fc.Arbitrary<infer T> ? T : never

const read = async (form: Form, name: string, file: unknown, bytes: unknown, ...args: unknown[]) => [
  await call(form, name, file, bytes, ...args),
  bytes,
]

/** Node.js chooses its code by the type of the data and by the options, and not all of that code syncs. */
const writeWhole = (
  name: string,
  target: unknown,
  { form, text, isText, flush, encoding }: Step,
  flag?: unknown,
) => call(form, name, target, isText ? text : Buffer.from(text), { flush, encoding, flag })

/** What a program can do with an open file. */
const fileActions: Record<string, (step: Step, file: unknown) => Promise<unknown>> = {
  writeText: ({ form, text, position }, file) => call(form, 'write', file, text, position, 'latin1'),
  writeAll: ({ form, text }, file) => call(form, 'write', file, new Uint16Array(Buffer.from(text))),
  writeRange: ({ form, text, number, position }, file) =>
    call(form, 'write', file, Buffer.from(text), 1, number, position),
  writeWithoutOffset: ({ form, text, position }, file) =>
    call(form, 'write', file, Buffer.from(text), null, null, position),
  writeTextAtBigint: ({ form, text }, file) => call(form, 'write', file, text, 3n),
  writeBytesAtBigint: ({ form, text }, file) => call(form, 'write', file, Buffer.from(text), 0, 1, 3n),
  writevAtBigint: ({ form, text }, file) => call(form, 'writev', file, [Buffer.from(text)], 3n),
  writeWithOptions: ({ form, text, position }, file) =>
    call(form, 'write', file, Buffer.from(`_${text}`), { offset: 1, position }),
  writev: ({ form, text, position }, file) =>
    call(form, 'writev', file, [Buffer.from(text), Buffer.from('!')], position),
  writeFile: (step, file) => writeWhole('writeFile', file, step),
  appendFile: (step, file) => writeWhole('appendFile', file, step),
  // These take a handle too, but no descriptor.
  writeFileByFunction: ({ text, flush, number }, file) =>
    fs.promises[number % 2 ? 'writeFile' : 'appendFile'](file as FileHandle, text, { flush }),
  read: ({ form, number, position }, file) =>
    read(form, 'read', file, Buffer.alloc(8), 1, number + 1, position),
  readWithOptions: ({ form, position }, file) => read(form, 'read', file, Buffer.alloc(4), { position }),
  readv: ({ form, position }, file) =>
    read(form, 'readv', file, [Buffer.alloc(2), Buffer.alloc(2)], position),
  // The real callback form hides a failure to read from a descriptor.
  readFile: ({ form }, file) => call(form === 'callback' ? 'blocking' : form, 'readFile', file, 'hex'),
  ftruncate: ({ form, number }, file) => call(form, 'ftruncate', file, 100 * number),
  fsync: ({ form }, file) => call(form, 'fsync', file),
  fdatasync: ({ form }, file) => call(form, 'fdatasync', file),
}

/** What a program can do by path. Each runs while the latest file is still open. */
const pathActions: Record<string, (step: Step) => Promise<unknown>> = {
  writePath: (step) => writeWhole('writeFile', step.path, step, step.flag),
  writeNothing: (step) => writeWhole('writeFile', step.path, { ...step, text: '' }),
  // The promise form splits it into several writes. No step reads this file, because comparing it would be slow.
  writeLarge: ({ form, path, flush }) =>
    call(form, 'writeFile', `${path}.large`, Buffer.alloc(2 ** 19 + 1), { flush }),
  writeUrl: ({ form, path, text }) => call(form, 'writeFile', pathToFileURL(path), text, 'utf16le'),
  writeChunks: ({ path, text, flush }) =>
    fs.promises.writeFile(path, Readable.from([text, Buffer.from(text)]), { flush }),
  appendPath: (step) => writeWhole('appendFile', Buffer.from(step.path), step),
  writeStream: ({ path, text, position, flush }) =>
    pipeline([text, text, text], fs.createWriteStream(path, { start: position ?? undefined, flush })),
  async writeHandleStream({ path, text, flush }) {
    await pipeline([text, text], (await fs.promises.open(path, 'a')).createWriteStream({ flush }))
  },
  async closeBehindStream({ path, text }) {
    const handle = await fs.promises.open(path, 'w')
    const stream = handle.createWriteStream()
    stream.write(text)
    stream.end(text)
    await Promise.allSettled([finished(stream), handle.close()])
  },
  async abortWrite({ path, text }) {
    const controller = new AbortController()
    // An abort cannot stop a small write that is given as one piece.
    const written = fs.promises.writeFile(path, [text], { signal: controller.signal })
    controller.abort()
    await written
  },
  readPath: ({ form, path }) => call(form, 'readFile', path),
  async readIntoBuffer({ form, path, number }) {
    const given = Buffer.alloc(200 * number)
    if (!fillsGivenBuffer) return undefined
    return [await call(form, 'readFile', path, { buffer: number % 2 ? given : () => given }), given]
  },
  readStream: ({ path }) => buffer(fs.createReadStream(path)),
  truncate: ({ form, path, number }) => call(form, 'truncate', path, number),
  copyFile: ({ form, path, other, number }) => call(form, 'copyFile', path, other, number % 2),
  rename: ({ form, path, other }) => call(form, 'rename', path, other),
  link: ({ form, path, other }) => call(form, 'link', path, other),
  unlink: ({ form, path }) => call(form, 'unlink', path),
  mkdir: async ({ form, path, number }) => !(await call(form, 'mkdir', path, { recursive: number > 1 })),
  mkdtemp: async ({ form, path, other }) =>
    call(form, 'rename', await call(form, 'mkdtemp', `${path}-`), other),
  rmdir: ({ form, path, number }) => call(form, 'rmdir', path, number > 3 ? { recursive: true } : {}),
  // The versions of Node.js disagree on whether a path below a file counts as missing.
  rm: ({ form, path, number }) =>
    call(form, 'rm', path, { recursive: number > 1, force: number % 2 === 0 }).catch((error) =>
      error.code === 'ENOTDIR' ? undefined : Promise.reject(error),
    ),
  stat: async ({ form, path }) => ((await call(form, 'stat', path)) as fs.Stats).isFile(),
  access: async ({ form, path }) => [fs.existsSync(path), await call(form, 'access', path)],
  readdir: async ({ form, path }) =>
    ((await call(form, 'readdir', path)) as string[]).filter((name) => !name.includes('-')),
}

const kinds = ['open', 'open', 'open', 'open', ...Object.keys({ ...fileActions, ...pathActions })]
export const program = fc.array(fc.tuple(fc.constantFrom(...kinds), step), { maxLength: 40, size: 'max' })
export type Program = readonly (readonly [kind: string, step: Step])[]

/** Returns the result of each step. Only the codes of system errors are compared, not their messages. */
export async function execute(steps: Program, root: string): Promise<unknown[]> {
  const files: { readonly form: Form; readonly file: unknown }[] = []
  const closeAll = async () => {
    for (const { form, file } of files.splice(0)) await call(form, 'close', file)
  }
  const results: unknown[] = []
  for (const [kind, relative] of steps) {
    const step = { ...relative, path: join(root, relative.path), other: join(root, relative.other) }
    // What Windows allows on the path of an open file depends on its version, and Wine differs again.
    if (process.platform === 'win32' && kind in pathActions) await closeAll()
    const latest = files.at(-1)
    try {
      if (kind === 'open')
        files.push({ form: step.form, file: await call(step.form, 'open', step.path, step.flag) })
      else if (kind in pathActions) results.push(await pathActions[kind]?.(step))
      else if (latest) results.push(await fileActions[kind]?.({ ...step, form: latest.form }, latest.file))
    } catch (error) {
      // Windows copies a file in one call, which has error codes of its own.
      const isComparable = kind !== 'copyFile' || process.platform !== 'win32'
      results.push({ error: isComparable && (error as NodeJS.ErrnoException).code })
    }
  }
  await closeAll()
  return results
}
