/** The tests that must find the bugs of more than one component, each as its file and its name. */
export const durable = ['asynchronous-writes', 'durable entry survives'] as const
export const eventLoop = ['asynchronous-writes', 'write and defer never flush'] as const
export const failures = ['failures', 'a failure is reported once'] as const
export const follower = (scenario: string) => ['follower', `every fault in ${scenario}`] as const
export const fullDisk = ['journal', 'a full disk never blocks'] as const
export const groups = ['groups', 'no group sees'] as const
export const log = ['stores', 'the log matches'] as const
export const overlaps = ['overlaps', 'a log > loses nothing when a call overtakes value files'] as const
export const paxosFollower = (scenario: string) => ['paxos-follower', `every fault in ${scenario}`] as const
export const pipelined = (writer: string) => ['rejected-writes', `no entry of ${writer} takes`] as const
export const shared = ['shared-journal', 'the logs of a shared journal'] as const
export const snapshots = ['stores', 'the snapshot store matches'] as const
export const view = (backend: string) => ['views', `a view of ${backend} calls`] as const
export const wholeCommits = ['journal', 'salvage applies exactly'] as const
