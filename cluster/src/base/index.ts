/** What all parts of the cluster share. */
export * from './backoff.ts'
export * from './cluster-name.ts'
export * from './fields.ts'
export * from './observer.ts'
export * from './transport.ts'
