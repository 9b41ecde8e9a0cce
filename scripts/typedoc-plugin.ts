/** Corrects what the options of TypeDoc cannot. `npm run docs` uses tsx to load this file on Node 20. */

import { type Application, Converter, type ProjectReflection, ReflectionKind } from 'typedoc'

export function load(app: Application): void {
  app.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => removeStrayAccessors(project))
}

/**
 * typedoc-plugin-missing-exports mistakes some inherited getters, such as those of `MemoryLog`, for types
 * that are not exported, and lists them with dead links.
 */
function removeStrayAccessors(project: ProjectReflection): void {
  for (const accessor of project.getReflectionsByKind(ReflectionKind.Accessor))
    if (accessor.parent?.kindOf(ReflectionKind.Module)) project.removeReflection(accessor)
}
