/** Failpoint sites specific to the file backend of the key-value state machine. */
import type { FailpointSite } from '../../../failpoints/index.ts'

const checkpointFails = 'the checkpoint fails and is retried later, or the snapshot installation fails'

/** The failpoints of the file backend, by name. */
export const fileStateSites: readonly FailpointSite[] = [
  {
    name: 'state.files.flush',
    description: 'Before applied changes are written to the journal.',
    onReturn: 'the write is in doubt and the state machine fails',
  },
  {
    name: 'state.files.segment.next',
    description: 'Before the journal switches from a full segment to the next one.',
    onReturn: 'the batch is rejected and has no effect',
  },
  {
    name: 'state.files.segment.remove',
    description: 'Before an obsolete segment file is removed or recycled.',
    onReturn: 'the file remains until the next open',
  },
  {
    name: 'state.files.checkpoint.write',
    description: 'Before a chunk of a checkpoint is written.',
    onReturn: checkpointFails,
  },
  {
    name: 'state.files.checkpoint.written',
    description: 'After a checkpoint is on disk, before the journal refers to it.',
    onReturn: checkpointFails,
  },
]
