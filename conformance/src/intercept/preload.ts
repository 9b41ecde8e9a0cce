/** Loaded with `--import` into a child process that records its calls. */
import { interceptNodeFs } from './node-fs.ts'

interceptNodeFs()
