/**
 * Wraps an adapter so that it generates the calls of named cases, which lets fault modes replay them. The URL
 * selects the wrapped adapter: `case-adapter.js?on=file:///...`.
 */
import { type Adapter, type Kind, loadAdapter } from '../../../conformance/src/core/adapter.ts'
import { withCases } from './case.ts'
import { histories } from './histories.ts'

const storage = await loadAdapter(new URL(import.meta.url).searchParams.get('on') ?? '')

const adapter: Adapter = {
  ...storage,
  subjects: Object.fromEntries(
    Object.entries(storage.subjects).map(([kind, subject]) => [
      kind,
      withCases(subject, histories[kind as Kind] ?? []),
    ]),
  ),
}
export default adapter
