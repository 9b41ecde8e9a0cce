/** Loads the WebAssembly modules that `scripts/build-engines.ts` produces. */
import { readFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { FeatureDisabledError, resolveInstalled } from '../../base/index.ts'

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
  const root = dirname(resolveInstalled('holdfast/package.json'))
  const file = join(root, `dist/engines/${name}.wasm`)
  const bytes = await readFile(file).catch((cause) => {
    const message =
      `Cannot start the ${name} engine: failed to read ${file}. Install ${toolchain} and run ` +
      '"npm run build:engines" in a clone of Holdfast. If you installed a tarball, then run ' +
      '"npm pack --ignore-scripts" there and install the new one'
    throw new FeatureDisabledError(name, message, { cause })
  })
  return await WebAssembly.compile(bytes)
}
