import { testCases } from './test-cases.ts'

testCases(['memory-log', 'shared-log', 'lmdb-state-machine'])
