/** A correct log that has no failpoints of its own, but exposes the registry for Raft and Paxos storage. */
import { openLog } from 'holdfast'
import { logAdapter } from '../../dist/holdfast/subjects/index.js'

export default logAdapter('without failpoints', (directory, { failpoints }) =>
  Object.defineProperty(openLog(directory, { create: true, segmentBytes: 65_536 }), 'failpoints', {
    value: failpoints,
  }),
)
