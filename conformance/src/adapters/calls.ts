/**
 * A call table declares the methods of a storage kind. Adapter types, the line protocol and its documentation
 * are all derived from these tables. All parameters and results are JSON.
 */
import type { Awaitable } from '../core/subject.ts'

/** The TypeScript type for each field type name used in call tables. */
export interface Fields {
  /** A non-negative integer. */
  index: number
  /** An optional non-negative integer. Default: 0. */
  'index?': number
  key: string
  text: string
  texts: readonly string[]
  values: Readonly<Record<string, string>>
  entries: readonly AdapterRaftEntry[]
  /** A ballot, or `null` if unset. */
  ballot: Ballot | null
  /** A server ID, or `null` if unset. */
  server: number | null
}

/** A round of Paxos. Its fields are compared in this order. */
export interface Ballot {
  readonly configId: number
  readonly n: number
  readonly priority: number
  readonly pid: number
}

/** An entry of a Raft log, as an adapter takes and returns it. */
export interface AdapterRaftEntry {
  readonly index: number
  readonly term: number
  readonly data: string
}

export interface CallTable {
  readonly [name: string]: {
    /** The text shown in docs/appendix/line-protocol.md. */
    readonly description: string
    readonly params?: Readonly<Record<string, keyof Fields>>
    /** The fields of the result. Default: none. */
    readonly returns?: Readonly<Record<string, keyof Fields>>
    /** Whether adapters may omit the method, in which case histories do not use it. */
    readonly isOptional?: true
  }
}

/** The names of the fields in `F` that may be left out. */
export type OptionalFields<F> = { [N in keyof F]: F[N] extends `${string}?` ? N : never }[keyof F]

/** The object that has a value for each field in `F`. */
export type FieldValues<F> = {
  readonly [N in Exclude<keyof F, OptionalFields<F>>]: F[N] extends keyof Fields ? Fields[F[N]] : never
} & {
  readonly [N in OptionalFields<F>]?: F[N] extends keyof Fields ? Fields[F[N]] : never
}

/** The adapter method for the call `C`. `H` is the handle returned by `open`. */
export type Method<H, C> = (
  storage: H,
  args: C extends { readonly params: infer F } ? FieldValues<F> : unknown,
) => Awaitable<C extends { readonly returns: infer F } ? FieldValues<F> : unknown>

/** The names of the calls in table `T` that an adapter may leave out. */
export type Optional<T> = { [N in keyof T]: T[N] extends { readonly isOptional: true } ? N : never }[keyof T]

/** The adapter methods for call table `T`. `H` is the handle returned by `open`. */
export type Methods<T, H> = { readonly [N in Exclude<keyof T, Optional<T>>]: Method<H, T[N]> } & {
  readonly [N in Optional<T>]?: Method<H, T[N]>
}

/** The adapter invocations that make up one model call. They start in order and run concurrently. */
export type Invocations = readonly (readonly [
  name: string,
  args: Readonly<Record<string, unknown>>,
  /** Event loop ticks to wait after the previous invocation, so that a flush can start. Default: 0. */
  ticks?: number,
])[]
