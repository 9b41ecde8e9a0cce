/** Crash-tests Python code that writes through `m`, a mapping of the four pages of the file `data`. */
import { crashTest } from '../support/command.ts'
import { python } from '../support/python.ts'

const prelude = `import mmap, os, threading
f = os.open("data", os.O_RDWR); m = mmap.mmap(f, 0); ack = lambda n=1: os.write(1, b"%d\\n" % n)`

/** @param condition A shell test of `$n`, the last acknowledgement, and of `$(page N)`, a page's first byte. */
export const testMappedWorkload = (code: string, condition = '[ $(page 1) -ge $n ]', effort = 0.05) =>
  crashTest([
    '--setup',
    'truncate -s 16384 data other',
    '--workload',
    `${python} -c '${prelude}\n${code}'`,
    '--check',
    `page() { od -An -tu1 -N1 -j $(($1 * 4096)) data; }; n=$(tail -1); n=$((n)); ${condition}`,
    '--effort',
    String(effort),
  ])
