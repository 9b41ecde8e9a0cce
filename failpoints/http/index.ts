/** Failpoints over HTTP: see `docs/failpoints.md`. */

export { type FailpointServer, type FailpointServerOptions, serveFailpoints } from './serve-failpoints.ts'
