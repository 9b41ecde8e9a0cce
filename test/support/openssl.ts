import { spawnSync } from 'node:child_process'

export const isOpensslMissing: boolean = spawnSync('openssl', ['version']).error !== undefined
