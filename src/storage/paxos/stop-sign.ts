/** Encoding of stop signs. A stop sign is the final entry of a cluster configuration. */
import { isUint8Array } from 'node:util/types'
import { createCborCodec } from '../../base/codec/index.ts'
import {
  checkFields,
  copyBytes,
  formatValue,
  InvalidArgumentError,
  throughFirstHole,
} from '../../base/index.ts'
import { maxLogValueBytes } from '../log/index.ts'

/** Quorum sizes for the two phases of Paxos. Their sum must exceed the number of nodes. */
export interface FlexibleQuorum {
  readonly readQuorumSize: number
  readonly writeQuorumSize: number
}

/** Configuration that takes effect after a stop sign. */
export interface ClusterConfig {
  readonly configurationId: number
  readonly nodes: readonly number[]
  readonly flexibleQuorum?: FlexibleQuorum
}

/** The final entry of a configuration, which names the next one. */
export interface StopSign {
  readonly nextConfig: ClusterConfig
  /** Opaque application data. */
  readonly metadata?: Uint8Array
}

const codec = createCborCodec<unknown>()

/** @throws {InvalidArgumentError} If `stopSign` is invalid. */
export function encodeStopSign(stopSign: StopSign): Uint8Array {
  const problem = validateStopSign(stopSign)
  if (problem !== undefined) {
    throw new InvalidArgumentError('stopsign', `Invalid stop sign ${formatValue(stopSign)}: ${problem}`)
  }
  const { nextConfig, metadata } = stopSign
  const { configurationId, nodes, flexibleQuorum } = nextConfig
  checkFields('stopsign', stopSign, ['nextConfig', 'metadata'])
  checkFields('stopsign.nextConfig', nextConfig, ['configurationId', 'nodes', 'flexibleQuorum'])
  if (flexibleQuorum !== undefined)
    checkFields('stopsign.nextConfig.flexibleQuorum', flexibleQuorum, ['readQuorumSize', 'writeQuorumSize'])
  return codec.encode([
    configurationId,
    nodes,
    flexibleQuorum && [flexibleQuorum.readQuorumSize, flexibleQuorum.writeQuorumSize],
    metadata && copyBytes('stopsign.metadata', metadata),
  ])
}

/** Returns `undefined` if the decoded value is not a stop sign. Throws if `bytes` is not valid CBOR. */
export function decodeStopSign(bytes: Uint8Array): StopSign | undefined {
  const fields = codec.decode(bytes)
  if (!Array.isArray(fields) || fields.length !== 4) return undefined
  const [configurationId, nodes, quorum, metadata] = fields
  const stopSign: StopSign = {
    nextConfig: {
      configurationId,
      nodes,
      ...(Array.isArray(quorum) && {
        flexibleQuorum: { readQuorumSize: quorum[0], writeQuorumSize: quorum[1] },
      }),
    },
    ...(metadata !== undefined && { metadata }),
  }
  return validateStopSign(stopSign) === undefined ? stopSign : undefined
}

function validateStopSign(stopSign: StopSign): string | undefined {
  const config = stopSign?.nextConfig
  if (typeof config !== 'object' || config === null) return 'nextConfig must be an object'
  if (!isCount(config.configurationId)) return 'nextConfig.configurationId must be an integer >= 0'
  if (!Array.isArray(config.nodes) || !throughFirstHole(config.nodes).every(isCount))
    return 'nextConfig.nodes must be an array of integers >= 0'
  const quorum = config.flexibleQuorum
  if (quorum !== undefined && !(isCount(quorum?.readQuorumSize) && isCount(quorum?.writeQuorumSize))) {
    return 'flexibleQuorum.readQuorumSize and writeQuorumSize must be integers >= 0'
  }
  if (stopSign.metadata !== undefined && !isUint8Array(stopSign.metadata))
    return 'metadata must be a Uint8Array'
  if ((stopSign.metadata?.length ?? 0) > maxLogValueBytes)
    return `metadata must have at most ${maxLogValueBytes} bytes`
  return undefined
}

function isCount(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 0
}
