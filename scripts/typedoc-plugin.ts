/** Corrects what the options of TypeDoc cannot. */

import {
  type Application,
  Converter,
  IndexEvent,
  type ProjectReflection,
  type Reflection,
  ReflectionKind,
} from 'typedoc'

export function load(app: Application): void {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => removeStrayAccessors(project))
  app.renderer.on(IndexEvent.PREPARE_INDEX, ({ searchResults, searchFields, searchFieldWeights }) => {
    searchFieldWeights['keywords'] = 2
    for (const [index, result] of searchResults.entries())
      Object.assign(searchFields[index] ?? {}, { keywords: keywords(result).join(' ') })
  })
}

/**
 * typedoc-plugin-missing-exports mistakes some inherited getters, such as those of `MemoryLog`, for types
 * that are not exported, and lists them with dead links.
 */
function removeStrayAccessors(project: ProjectReflection): void {
  for (const accessor of project.getReflectionsByKind(ReflectionKind.Accessor))
    if (accessor.parent?.kindOf(ReflectionKind.Module)) project.removeReflection(accessor)
}

/**
 * Returns the search terms that appear in no text: an error code, which is a literal type, and the full names
 * of metrics, which the tables list without their prefix.
 */
function keywords(result: Reflection): string[] {
  if (result.isDeclaration() && result.name === 'code' && result.type?.type === 'literal')
    return [String(result.type.value)]
  if (!result.isDocument()) return []
  const markdown = result.content.map(({ text }) => text).join('')
  const rows = markdown.matchAll(/^\| `(\w+)` \| (?:counter|gauge|histogram) \|/gm)
  return Array.from(rows, ([, name]) => `holdfast_${name}`)
}
