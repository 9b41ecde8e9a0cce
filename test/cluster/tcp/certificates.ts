/** Generates test certificates with `openssl`. */
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TlsIdentity } from '../../../src/cluster/tcp/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'

// The LibreSSL of macOS can default to explicit curve parameters and SHA-1, which Node refuses.
const curve = ['-pkeyopt', 'ec_paramgen_curve:prime256v1', '-pkeyopt', 'ec_param_enc:named_curve']
const newKey = ['-newkey', 'ec', ...curve, '-nodes', '-sha256']

/** A certificate authority private to the current test. */
export class Authority {
  readonly #directory = temporaryDirectory()

  constructor() {
    this.#openssl('req', '-x509', ...newKey, '-subj', '/CN=authority', '-keyout', 'ca.key', '-out', 'ca.pem')
  }

  /** Issues credentials for `host`, which must be an IP address. */
  identity(host: string): TlsIdentity {
    writeFileSync(join(this.#directory, 'extensions'), `subjectAltName=IP:${host}`)
    this.#openssl('req', ...newKey, '-subj', '/CN=member', '-keyout', 'member.key', '-out', 'member.csr')
    const signingArgs = ['-CA', 'ca.pem', '-CAkey', 'ca.key', '-CAcreateserial', '-extfile', 'extensions']
    this.#openssl('x509', '-req', '-sha256', '-in', 'member.csr', ...signingArgs, '-out', 'member.pem')
    return { key: this.#read('member.key'), cert: this.#read('member.pem'), ca: this.#read('ca.pem') }
  }

  #openssl(...parameters: readonly string[]): void {
    execFileSync('openssl', parameters, { cwd: this.#directory, stdio: 'pipe' })
  }

  #read(name: string): string {
    return readFileSync(join(this.#directory, name), 'utf8')
  }
}
