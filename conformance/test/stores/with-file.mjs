import fs from 'node:fs'

/** Opens `path` for the duration of `body`, which receives its descriptor. */
export function withFile(path, flags, body) {
  const descriptor = fs.openSync(path, flags)
  try {
    body(descriptor)
  } finally {
    fs.closeSync(descriptor)
  }
}
