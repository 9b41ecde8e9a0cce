/** A loader that replaces built modules. HOLDFAST_MODULES holds pairs of a path suffix and a source text. */
import { registerHooks } from 'node:module'

const modules = JSON.parse(process.env.HOLDFAST_MODULES)

function load(url, context, nextLoad) {
  const [, source] = modules.find(([suffix]) => url.endsWith(suffix)) ?? []
  return source === undefined ? nextLoad(url, context) : { format: 'module', source, shortCircuit: true }
}

if (modules.length > 0) registerHooks({ load })
