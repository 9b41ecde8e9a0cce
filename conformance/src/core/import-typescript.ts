/**
 * The TypeScript support of Node.js rejects an enum, and does not find `store.ts` for `import './store.js'`.
 * jiti handles both, and it needs no thread or process, which the `node` recorder would take for the store's.
 */
import { createRequire } from 'node:module'

type Exports = Readonly<Record<string | symbol, unknown>>
type Import = (...args: unknown[]) => Promise<Exports | undefined>

const hookName = 'holdfast.addCommonJsNames'

/**
 * jiti compiles each import to a call of `jitiImport`, and has no option to wrap that function. Its own remedy,
 * `interopDefault`, caches each export, so that an `export let` would never change for its importers.
 */
const prelude = `"use strict";jitiImport = globalThis[Symbol.for('${hookName}')](jitiImport);`

/** Returns the default export of the module at `url`. */
export async function importTypeScript(url: string): Promise<unknown> {
  const { createJiti } = await import('jiti')
  const hook =
    (load: Import): Import =>
    async (...args) =>
      addCommonJsNames(await load(...args))
  Reflect.set(globalThis, Symbol.for(hookName), hook)
  const options = { tsconfigPaths: true, interopDefault: false }
  const compiler = createJiti(url, options)
  const loader = createJiti(url, {
    ...options,
    // Other users of jiti share its cache, so only the code without the prelude may be stored there.
    fsCache: false,
    transform: (file) => ({ code: (file.async ? prelude : '') + compiler.transform(file) }),
  })
  return await loader.import(url, { default: true })
}

/** If a CommonJS module is loaded already, jiti returns its bare `module.exports` in place of a namespace. */
function addDefault(exported: Exports | undefined): Exports | undefined {
  if (exported === undefined || Object(exported) !== exported) return exported
  if (exported['__esModule'] || 'default' in exported) return exported
  return new Proxy(exported, { get: (target, name) => (name === 'default' ? target : target[name]) })
}

/**
 * Node.js finds the names of a CommonJS module by scanning its source, and so misses those that the module adds
 * as it runs. TypeScript that compiles to CommonJS can import them all.
 */
function addCommonJsNames(namespace: Exports | undefined): Exports | undefined {
  if (namespace?.[Symbol.toStringTag] !== 'Module') return addDefault(namespace)
  const exported = namespace['default'] as Exports
  const modules = Object.values(createRequire(import.meta.url).cache)
  if (Object(exported) !== exported || !modules.some((module) => module?.exports === exported))
    return namespace
  // biome-ignore lint/suspicious/noThenProperty: it hides that of the exports, for which the import would wait.
  const all = Object.create(exported, { then: { value: undefined } })
  for (const name of new Set([...Object.keys(exported), ...Object.keys(namespace)]))
    if (name !== 'then')
      Object.defineProperty(all, name, {
        enumerable: true,
        get: () => (name in namespace ? namespace : exported)[name],
      })
  return all
}
