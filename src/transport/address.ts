/** Where a member listens: host and port. */
import { InvalidArgumentError, show } from '../base/index.ts'

export interface Address {
  readonly host: string
  readonly port: number
}

/** @throws {InvalidArgumentError} `address` is not `host:port`, as in `10.0.0.1:7001`, `db-1.example.com:7001` or `[fd00::1]:7001` */
export function parseAddress(address: string): Address {
  const [, inBrackets, plain, digits] =
    /^(?:\[([0-9a-fA-F:.]+)\]|([^\s:[\]]+)):(\d{1,5})$/.exec(address) ?? []
  const host = inBrackets ?? plain
  const port = Number(digits)
  if (host !== undefined && port > 0 && port < 2 ** 16) return { host, port }
  throw new InvalidArgumentError(
    'address',
    `Cannot use ${show(address)} as the address of a member: give its host and port, as in 10.0.0.1:7001`,
  )
}
