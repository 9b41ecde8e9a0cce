/** Explains a lack of permission. A store is private to its user, so the usual cause is running a command as another. */
import { lstatSync, readFileSync, readlinkSync, realpathSync, type Stats, statSync } from 'node:fs'
import { dirname, resolve } from 'node:path'
import { bestEffort } from '../base/files/index.ts'
import { causesOf, hasCode } from '../base/index.ts'

/** The file or directory whose permissions refused a call. */
interface Obstacle {
  readonly path: string
  readonly stats: Stats
  /** Whether the call was to create something in that directory. */
  readonly isCreation: boolean
}

/** Returns a message that names the owner and the remedy, or `undefined` if `error` has another cause. */
export function explainDeniedAccess(error: unknown): string | undefined {
  const denial: NodeJS.ErrnoException | undefined = causesOf(error).find((cause) => hasCode(cause, 'EACCES'))
  // Windows has no user IDs.
  const userId = process.geteuid?.()
  const obstacle = denial?.path === undefined ? undefined : findObstacle(resolve(denial.path))
  if (denial === undefined || obstacle === undefined || userId === undefined) return undefined
  const { path, stats, isCreation } = obstacle
  const [owner, user] = [userName(stats.uid), userName(userId)]
  const mode = (stats.mode & 0o777).toString(8).padStart(4, '0')
  const advice = isCreation
    ? `Choose a directory in which ${user} can create files`
    : stats.uid === userId
      ? 'Give the owner access with "chmod u+rwX"'
      : `Run it as the owner, with "sudo -u '${owner}'". If the node runs as another user, correct the owner with chown`
  return `${denial.message}. ${path} belongs to user ${owner} and has mode ${mode}, and the command runs as ${user}. ${advice}`
}

/** Returns `path`, or else the last directory on the way to it that can be examined. */
function findObstacle(path: string, isCreation = false): Obstacle | undefined {
  try {
    return { path, stats: statSync(path), isCreation }
  } catch (error) {
    if (path === dirname(path)) return undefined
    if (!hasCode(error, 'EACCES')) return findObstacle(dirname(path), true)
    let next = dirname(path)
    bestEffort(() => {
      if (lstatSync(path).isSymbolicLink()) next = resolve(realpathSync(next), readlinkSync(path))
    })
    return findObstacle(next)
  }
}

/** A user without a local account, as in many containers, is named as `sudo` accepts it: `#1000`. */
function userName(userId: number): string {
  let accounts: string[] = []
  bestEffort(() => {
    accounts = readFileSync('/etc/passwd', 'utf8').split('\n')
  })
  return accounts.map((line) => line.split(':')).find(([, , id]) => id === `${userId}`)?.[0] ?? `#${userId}`
}
