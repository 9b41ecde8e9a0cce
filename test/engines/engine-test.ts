import { existsSync } from 'node:fs'
import { test } from 'vitest'

/** Declares a test that is skipped if the WebAssembly engine is missing. Building the engine requires Go. */
export const engineTest = test.skipIf(!existsSync('dist/engines/etcd-raft.wasm'))

/** Like {@link engineTest}, for OmniPaxos. Building it requires Rust. */
export const paxosTest = test.skipIf(!existsSync('dist/engines/omnipaxos.wasm'))
