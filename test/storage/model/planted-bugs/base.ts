/** The planted bugs of `src/base`. */
import type { ModelBugs } from '../../../support/model-bugs.ts'
import { failures, log, pipelined, snapshots } from './common-tests.ts'

const oneFaultInSnapshot = ['single-faults', 'the snapshot store survives'] as const

export const baseBugs: ModelBugs = {
  'a rejection counts as delivered before anyone awaits it': [
    pipelined('Paxos'),
    'src/base/when-awaited.ts',
    'void nextTurn().then(resolve)',
    'resolve()',
  ],
  'each layer counts a failure': [
    failures,
    'src/base/observer.ts',
    'markReported(observer, error, origin)\n',
    '\n',
  ],
  'stray file names parsed': [
    log,
    'src/base/files/numbered-name.ts',
    'Number.isSafeInteger(number) && number > 0 && name === numberedName(prefix, number)',
    'name.startsWith(prefix)',
  ],
  'short synchronous write': [
    log,
    'src/base/files/read-write.ts',
    'while (written < bytes.length)',
    'while (false)',
  ],
  'short asynchronous write': [log, 'src/base/files/read-write.ts', 'rest = skip(rest, count)', 'rest = []'],
  'asynchronous directory flush skipped': [
    snapshots,
    'src/base/files/flush.ts',
    'await directory.flush()',
    '',
  ],
  'a failed intermediate flush is ignored': [
    oneFaultInSnapshot,
    'src/base/files/growing-file.ts',
    'this.#bytes\n      await this.#file.flush()',
    'this.#bytes\n      await this.#file.flush().catch(() => undefined)',
  ],
}
