import type { Row, StoredCounts } from './values.ts'

/** Maintains `StoredCounts` as rows are added and removed. */
export class RowCounter implements StoredCounts {
  keys: number
  expiringKeys: number
  bytes: number

  constructor({ keys, expiringKeys, bytes }: StoredCounts) {
    this.keys = keys
    this.expiringKeys = expiringKeys
    this.bytes = bytes
  }

  get counts(): StoredCounts {
    return Object.freeze({ keys: this.keys, expiringKeys: this.expiringKeys, bytes: this.bytes })
  }

  add(row: Row): void {
    this.#change(row, 1)
  }

  remove(row: Row): void {
    this.#change(row, -1)
  }

  #change({ key, value, expireAt }: Row, sign: 1 | -1): void {
    this.keys += sign
    this.bytes += sign * (key.length + value.length)
    if (expireAt !== undefined) this.expiringKeys += sign
  }
}
