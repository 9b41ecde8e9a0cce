/** The failpoint sites of the state machine on files, beside those of every state machine. */
import type { FailpointSite } from '../../../failpoints/index.ts'

const checkpointFails = 'the checkpoint fails, and is tried again later; an installation fails'

export const fileStateSites: readonly FailpointSite[] = [
  {
    name: 'state.files.flush',
    description: 'Everything that was applied is about to be written to the journal.',
    onReturn: 'the state machine fails: it is not known what is on disk',
  },
  {
    name: 'state.files.segment.next',
    description: 'A segment file of the journal is full, and the next one is about to be used.',
    onReturn: 'the batch is refused before it changed anything',
  },
  {
    name: 'state.files.segment.remove',
    description: 'A segment file that is not needed any more is about to be removed, or to be used again.',
    onReturn: 'the file stays until the next open',
  },
  {
    name: 'state.files.checkpoint.write',
    description: 'A part of a checkpoint is about to be written.',
    onReturn: checkpointFails,
  },
  {
    name: 'state.files.checkpoint.written',
    description: 'A checkpoint is on disk, and the journal does not name it yet.',
    onReturn: checkpointFails,
  },
]
