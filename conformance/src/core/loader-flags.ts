const withValue = /^(-r|-C|--(import|require|conditions|(experimental-)?loader))(=|$)/
const withoutValue = /^--(experimental-(strip-types|transform-types)|preserve-symlinks)$/

/**
 * The options of this Node.js process that affect how an adapter is loaded. A child must not inherit the others,
 * such as `--test`, `--eval` or `--inspect`.
 */
export const loaderFlags: readonly string[] = process.execArgv.flatMap((flag, at, all) => {
  if (withValue.test(flag)) return all.slice(at, at + (flag.includes('=') ? 1 : 2))
  return withoutValue.test(flag) ? [flag] : []
})
