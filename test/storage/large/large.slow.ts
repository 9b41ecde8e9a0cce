import { defineLargeRuns } from './large-runs.ts'

defineLargeRuns(1)
