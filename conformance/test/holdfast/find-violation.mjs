/**
 * Prints whether the in-process mode finds a violation in one of Holdfast's stores.
 *
 *     node find-violation.mjs STORE KIND MAX_TRIALS
 */
import { inProcessMode } from '../../dist/faults/in-process.js'

const [store, kind, maxTrials] = process.argv.slice(2)
const adapterUrl = new URL(`../../dist/holdfast/stores/${store}.js`, import.meta.url).href

async function search() {
  let remaining = Number(maxTrials)
  for await (const { violation } of inProcessMode.trials({ kind, adapterUrl }, 1, Number.POSITIVE_INFINITY)) {
    if (violation !== undefined) return `violation: ${violation.text}`
    if (--remaining === 0) return 'no violation'
  }
}

// Exit explicitly, because a buggy store may have leaked timers or handles.
process.stdout.write(await search(), () => process.exit())
