/** Failpoints over HTTP: see `docs/reference/failpoints.md`. */

export { type FailpointServer, type FailpointServerOptions, serveFailpoints } from './serve-failpoints.ts'
