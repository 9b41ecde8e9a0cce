/** The adapter for the command encoded in this module's URL. See `commandUrl`. */
import type { Adapter } from '../core/adapter.ts'
import { commandAdapter } from './command.ts'

const adapter: Adapter = commandAdapter(new URL(import.meta.url).searchParams)

export default adapter
