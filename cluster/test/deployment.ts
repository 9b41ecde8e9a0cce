/** Runs the start script of `cluster/docs/deployment.md` in real processes, and administers them as an operator would. */

import { copyFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Protocol } from 'holdfast/internal'
import { expect, onTestFinished, vi } from 'vitest'
import { namedSnippet, newProject } from '../../test/support/document-examples.ts'
import type { MemberStatus } from '../src/index.ts'
import type { TlsIdentity } from '../src/tcp/index.ts'
import { run } from './cli/command.ts'
import { MemberProcess } from './member-process.ts'

export class Deployment {
  readonly #home = newProject()
  readonly #protocol: Protocol
  readonly #founders: Record<number, string>
  readonly #processes = new Map<number, MemberProcess>()

  constructor(protocol: Protocol, founders: Record<number, string>) {
    this.#protocol = protocol
    this.#founders = founders
    writeFileSync(join(this.#home, 'service.ts'), namedSnippet('cluster/docs/deployment.md', 'service.ts'))
    copyFileSync('cluster/test/children/app.mjs', join(this.#home, 'app.ts'))
  }

  process(id: number): MemberProcess {
    return this.#processes.get(id) as MemberProcess
  }

  directory(id: number): string {
    return join(this.#home, `node-${id}`)
  }

  /** Starts member `id`. Unless `variables` says otherwise, it exits at once after a fatal failure. */
  start(
    id: number,
    address: string = this.process(id).options.address,
    variables: Readonly<Record<string, string>> = {},
  ): MemberProcess {
    const directory = this.directory(id)
    const env = { TLS_DIRECTORY: this.#home, LINGER_SECONDS: '0', ...variables }
    const program = { path: join(this.#home, 'service.ts'), env }
    const member = new MemberProcess({
      protocol: this.#protocol,
      id,
      address,
      directory,
      members: this.#founders,
      program,
    })
    onTestFinished(() => member.kill())
    this.#processes.set(id, member)
    member.start()
    return member
  }

  /** Installs credentials, and has the running members reload them. */
  async installTls({ key, cert, ca }: TlsIdentity): Promise<void> {
    for (const [name, pem] of Object.entries({ 'tls.key': key, 'tls.crt': cert, 'ca.crt': ca }))
      writeFileSync(join(this.#home, name), pem)
    for (const member of [...this.#processes.values()].filter(({ isRunning }) => isRunning)) {
      member.stderr = ''
      member.signal('SIGHUP')
      await vi.waitFor(() => expect(member.stderr).toContain('tls-reloaded'), 120_000)
    }
  }

  /** Runs `holdfast-cluster COMMAND DIR ...` on member `id`, and requires it to succeed. */
  async holdfast(command: string, id: number, ...words: readonly (string | number)[]): Promise<MemberStatus> {
    const member = this.process(id)
    const { stdout, ...outcome } = await run([
      command,
      member.options.directory,
      ...words.map(String),
      '--json',
    ])
    expect(outcome, `${command} ${words.join(' ')}: ${stdout}\n${member.stderr}`).toEqual({
      code: 0,
      stderr: '',
    })
    const status: MemberStatus = JSON.parse(stdout)
    expect(status.protocol).toBe(this.#protocol)
    return status
  }

  async ready(id: number): Promise<MemberStatus> {
    await this.process(id).request('ping')
    return await vi.waitFor(() => this.holdfast('status', id), 120_000)
  }
}
