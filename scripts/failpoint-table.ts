// Writes the table of the toolkit's failpoint sites. With --check, fails if it is stale.
// Usage: node scripts/failpoint-table.ts [--check]

import { builtInSites } from '../failpoints/index.ts'
import { writeFailpointTable } from './write-failpoint-table.ts'

writeFailpointTable('docs/appendix/failpoints.md', builtInSites)
