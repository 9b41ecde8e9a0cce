import type { Transport } from 'holdfast/internal/simulation'

/** What connects a member to its peers, such as `tcpTransport({ tls })` or a transport of a `MemoryNetwork`. */
export interface MemberTransport extends Transport {
  /** When peers will stop accepting this member's certificate, in Unix milliseconds. It is exported as a metric. */
  readonly certificateExpiresAtMs?: number | undefined
}
