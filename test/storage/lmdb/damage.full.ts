import { test } from 'vitest'
import { propertyParameters } from '../../support/property-parameters.ts'
import { expectNoWrongAnswer, flips, subjects } from './damage.ts'

/** Most of a page is an unused gap of zeros. `HOLDFAST_EFFORT=1000` includes all of it. */
const marginBytes = propertyParameters(16).numRuns

test.each(Object.entries(subjects))('no flip of any bit in or near the data rolls back %s', (_, subject) =>
  expectNoWrongAnswer(subject, (file) =>
    flips(file, (offset) =>
      file.subarray(Math.max(0, offset - marginBytes), offset + marginBytes).some(Boolean),
    ),
  ),
)
