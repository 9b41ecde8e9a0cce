import { keyValueRows } from './key-value.ts'
import { logRows } from './logs.ts'
import { protocolRows } from './protocols.ts'
import type { Rows } from './row.ts'
import { toolRows } from './tools.ts'

export const rows: Rows = { ...logRows, ...protocolRows, ...keyValueRows, ...toolRows }
