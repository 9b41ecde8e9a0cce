// Writes the table of the cluster's failpoint sites. With --check, fails if it is stale.
// Usage: node cluster/scripts/failpoint-table.ts [--check]

import { writeFailpointTable } from '../../scripts/write-failpoint-table.ts'
import { replicaSites } from '../src/replica/failpoint-sites.ts'

writeFailpointTable('cluster/docs/replica.md', replicaSites)
