/** A loader that replaces built modules. HOLDFAST_MODULES holds pairs of a path suffix and a source text. */
import { register } from 'node:module'
import { isMainThread } from 'node:worker_threads'

const modules = JSON.parse(process.env.HOLDFAST_MODULES)

if (isMainThread && modules.length > 0) register(import.meta.url)

export function load(url, context, nextLoad) {
  const [, source] = modules.find(([suffix]) => url.endsWith(suffix)) ?? []
  return source === undefined ? nextLoad(url, context) : { format: 'module', source, shortCircuit: true }
}
