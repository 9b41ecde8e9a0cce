import { testModelBugs } from '../../support/test-model-bugs.ts'
import { plantedBugs } from './planted-bugs.ts'

testModelBugs('test/storage/model', plantedBugs)
