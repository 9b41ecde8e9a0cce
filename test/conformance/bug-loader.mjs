/**
 * Module hooks that plant a bug in Holdfast at load time. A `?bug=...` query propagates to every built module
 * that is imported, except the conformance core: a second copy of its classes would break `instanceof`.
 */
import { strict as assert } from 'node:assert'

const parseBug = (url) => (url?.startsWith('file:') ? new URL(url).searchParams.get('bug') : null)

export async function resolve(specifier, context, nextResolve) {
  const found = await nextResolve(specifier, context)
  const bug = parseBug(context.parentURL)
  if (bug === null || !/\/dist\/(?!core\/)/.test(found.url) || found.url.includes('/node_modules/'))
    return found
  const url = new URL(found.url)
  url.searchParams.set('bug', bug)
  return { ...found, url: url.href }
}

export async function load(url, context, nextLoad) {
  const loaded = await nextLoad(url, context)
  const bug = parseBug(url)
  if (bug === null) return loaded
  const { file, find, replace } = JSON.parse(bug)
  if (!new URL(url).pathname.endsWith(`/dist/src/${file.replace(/\.ts$/, '.js')}`)) return loaded
  const parts = String(loaded.source).split(find)
  assert.equal(parts.length, 2, `Expected exactly one occurrence in ${file} of: ${find}`)
  return { ...loaded, source: parts.join(replace) }
}
