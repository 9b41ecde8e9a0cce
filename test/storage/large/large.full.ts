import { defineLargeRuns } from './large-runs.ts'

defineLargeRuns(2)
