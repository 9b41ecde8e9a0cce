/** Values of assorted types, for testing argument validation. */
export const oddValues: readonly unknown[] = [
  ...[undefined, null, true, '', 'text', -1, 1.5, Number.NaN, 2 ** 60, 7n, Symbol('s')],
  ...[() => undefined, { odd: 1 }, [undefined], new Array(2)],
]
