/** Loads the WebAssembly modules that `cluster/scripts/build-engines.ts` produces. */
import { readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import { FeatureDisabledError } from 'holdfast'

/** Subset of the WebAssembly API, which Node's type definitions do not include. */
interface WebAssemblyApi {
  readonly Instance: new (module: object, imports: object) => { readonly exports: object }
  compile(bytes: Uint8Array): Promise<object>
}

/** Creates an instance and returns its exports. It is synchronous to keep simulations deterministic. */
export type CreateInstance = (imports: object) => object

const { WebAssembly } = globalThis as unknown as { readonly WebAssembly: WebAssemblyApi }
const modules = new Map<string, Promise<object>>()

/**
 * Compiles an engine once per process.
 *
 * @throws {FeatureDisabledError} If it was not built. The message asks the user to install `toolchain`.
 */
export async function loadEngine(name: string, toolchain: string): Promise<CreateInstance> {
  const compiling = modules.get(name) ?? compile(name, toolchain)
  modules.set(name, compiling)
  const module = await compiling
  return (imports) => new WebAssembly.Instance(module, imports).exports
}

async function compile(name: string, toolchain: string): Promise<object> {
  const file = join(findPackage(), `dist/engines/${name}.wasm`)
  const bytes = await readFile(file).catch((cause) => {
    const message =
      `Cannot start the ${name} engine: failed to read ${file}. Install ${toolchain} and run ` +
      '"npm run build:engines" in a clone of Holdfast. If you installed a tarball, then run ' +
      '"npm pack --ignore-scripts ./cluster" there and install the new one'
    throw new FeatureDisabledError(name, message, { cause })
  })
  return await WebAssembly.compile(bytes)
}

/** Returns the directory of this package, which is elsewhere than this code in a bundle. */
function findPackage(): string {
  try {
    // In a CommonJS bundle, `import.meta.url` is undefined and createRequire throws.
    return dirname(createRequire(import.meta.url).resolve('holdfast-cluster/package.json'))
  } catch (cause) {
    const message =
      'Cannot find the engines. If this program is a bundle, mark "holdfast-cluster" as external and install it next ' +
      'to the bundle. Otherwise, reinstall that package'
    throw new FeatureDisabledError('holdfast-cluster', message, { cause })
  }
}
