/** Replaces every source of chance that an acceptor, an applier or their stores use. */
import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import { createRandom } from 'holdfast/internal'

/** The clocks stand still, so no time slice ever ends. */
export async function withSeededGlobals<R>(seed: number, run: () => Promise<R>): Promise<R> {
  const random = createRandom(seed, 'globals')
  const randomBytes = (length: number) => Buffer.alloc(length).map(() => random() * 256) as Buffer
  const replacements: [object, string, unknown][] = [
    [Math, 'random', random],
    [Date, 'now', () => 1e12],
    [performance, 'now', () => 0],
    [crypto, 'randomBytes', randomBytes],
    [
      crypto,
      'randomUUID',
      () =>
        randomBytes(16)
          .toString('hex')
          .replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-'),
    ],
  ]
  const originals = replacements.map(([target, name]) => [target, name, Reflect.get(target, name)] as const)
  const assign = (values: readonly (readonly [object, string, unknown])[]): void => {
    for (const [target, name, value] of values) Reflect.set(target, name, value)
    syncBuiltinESMExports()
  }
  assign(replacements)
  try {
    return await run()
  } finally {
    assign(originals)
  }
}
