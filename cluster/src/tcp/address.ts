/** Parsing of member addresses. */
import { isIP } from 'node:net'
import { InvalidArgumentError } from 'holdfast'
import { formatValue } from 'holdfast/internal'

export interface Address {
  readonly host: string
  readonly port: number
}

/**
 * Parses an address such as `10.0.0.1:7001`, `db-1.example.com:7001` or `[fd00::1]:7001`.
 *
 * @throws {InvalidArgumentError} If `address` is not a valid `host:port`.
 */
export function parseAddress(address: string): Address {
  const [, inBrackets, plain, digits] = /^(?:\[([0-9a-fA-F:.]+)\]|([\w.-]+)):(\d{1,5})$/.exec(address) ?? []
  const host = inBrackets ?? plain
  const port = Number(digits)
  // The resolver would accept a mistyped address such as 10.0.1 and connect to another host.
  const isMalformed = host !== undefined && /:|^[\d.]+$/.test(host) && isIP(host) === 0
  if (host !== undefined && !isMalformed && port > 0 && port < 2 ** 16) return { host, port }
  throw new InvalidArgumentError(
    'address',
    `Invalid member address ${formatValue(address)}: expected host:port, such as 10.0.0.1:7001`,
  )
}

/** @throws {InvalidArgumentError} If `address` is malformed, or is a wildcard that can only be bound. */
export function checkAdvertisedAddress(address: string): void {
  if (!/^[0.:]+$/.test(parseAddress(address).host)) return
  throw new InvalidArgumentError(
    'address',
    `Invalid member address ${formatValue(address)}: peers cannot connect to a wildcard. Pass it as \`listen\` instead`,
  )
}
