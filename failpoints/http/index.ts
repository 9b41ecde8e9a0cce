/**
 * Failpoints over HTTP: see `docs/failpoints.md`.
 * @module holdfast/failpoints/http
 */

export { FailpointServerError } from './errors.ts'
export { type FailpointServer, type FailpointServerOptions, serveFailpoints } from './serve-failpoints.ts'
