/** The version in `package.json`, duplicated because bundlers omit that file. A test compares the two. */
export const packageVersion = '0.2.0'
