// The tables and the commands of a small bank.
import type { Database } from 'better-sqlite3'
import type { Application } from './sqlite-machine.ts'

export const bank: Application = {
  schema: `
    CREATE TABLE accounts (name TEXT PRIMARY KEY, balance INTEGER NOT NULL CHECK (balance >= 0)) STRICT;
    CREATE TABLE transfers (
      id INTEGER PRIMARY KEY,
      time INTEGER NOT NULL,
      source TEXT NOT NULL REFERENCES accounts,
      target TEXT NOT NULL REFERENCES accounts,
      amount INTEGER NOT NULL CHECK (amount > 0)
    ) STRICT`,
  procedures: {
    openAccount(database, { name, balance }) {
      database.prepare('INSERT INTO accounts VALUES (?, ?)').run(name, balance)
    },
    transfer(database, { from, to, amount }, { revision, time }) {
      const add = database.prepare('UPDATE accounts SET balance = balance + ? WHERE name = ?')
      add.run(amount, to)
      add.run(-Number(amount), from)
      database.prepare('INSERT INTO transfers VALUES (?, ?, ?, ?, ?)').run(revision, time, from, to, amount)
      return revision
    },
  },
}

/** Returns a text such as "ada 70, grace 130". */
export function listBalances(database: Database): string {
  const query = "SELECT name || ' ' || balance FROM accounts ORDER BY name"
  return database.prepare(query).pluck().all().join(', ')
}
