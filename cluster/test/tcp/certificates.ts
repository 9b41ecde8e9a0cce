/** Generates test certificates with `openssl`. */

import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { needs } from '../../../test/support/needs.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import type { TlsIdentity } from '../../src/tcp/index.ts'

// The LibreSSL of macOS can default to explicit curve parameters and SHA-1, which Node refuses.
const curve = ['-pkeyopt', 'ec_paramgen_curve:prime256v1', '-pkeyopt', 'ec_param_enc:named_curve']
const newKey = ['-newkey', 'ec', ...curve, '-nodes', '-sha256']

/** A certificate authority private to the current test. */
export class Authority {
  readonly #directory = temporaryDirectory()
  readonly #root: string
  /** The certificates that follow a member's own. */
  readonly #intermediates: string

  /** @param parent Makes this an intermediate authority. */
  constructor({ days = 60, parent }: { days?: number; parent?: Authority } = {}) {
    needs('openssl')
    const subject = ['-subj', parent ? '/CN=intermediate' : '/CN=authority', '-keyout', 'ca.key']
    if (parent === undefined)
      this.#openssl('req', '-x509', ...newKey, ...subject, '-days', `${days}`, '-out', 'ca.pem')
    else {
      this.#openssl('req', ...newKey, ...subject, '-out', 'ca.csr')
      writeFileSync(
        join(this.#directory, 'ca.pem'),
        parent.#sign(join(this.#directory, 'ca.csr'), 'basicConstraints=CA:TRUE', days),
      )
    }
    this.#root = parent ? parent.#root : this.#read('ca.pem')
    this.#intermediates = parent ? this.#read('ca.pem') : ''
  }

  /** Issues credentials for `host`, which must be an IP address. */
  identity(host: string, days = 30, extension = ''): TlsIdentity {
    this.#openssl('req', ...newKey, '-subj', '/CN=member', '-keyout', 'member.key', '-out', 'member.csr')
    const cert =
      this.#sign('member.csr', `subjectAltName=IP:${host}\n${extension}`, days) + this.#intermediates
    return { key: this.#read('member.key'), cert, ca: this.#root }
  }

  #sign(request: string, extension: string, days: number): string {
    writeFileSync(join(this.#directory, 'extensions'), extension)
    const signingArgs = ['-CA', 'ca.pem', '-CAkey', 'ca.key', '-CAcreateserial', '-extfile', 'extensions']
    this.#openssl(
      'x509',
      '-req',
      '-sha256',
      '-days',
      `${days}`,
      '-in',
      request,
      ...signingArgs,
      '-out',
      'signed.pem',
    )
    return this.#read('signed.pem')
  }

  #openssl(...parameters: readonly string[]): void {
    execFileSync('openssl', parameters, { cwd: this.#directory, stdio: 'pipe' })
  }

  #read(name: string): string {
    return readFileSync(join(this.#directory, name), 'utf8')
  }
}
