import { testModelBugs } from '../../../test/support/test-model-bugs.ts'
import { plantedBugs } from './planted-bugs.ts'

testModelBugs('cluster/test/model', plantedBugs)
