/**
 * What ext4 guarantees beyond POSIX, with its default options. `test/disk/real-file-systems.slow.ts` checks
 * these rules against the kernel.
 *
 * Its journal commits metadata in order. Names and explicit sizes enter the journal during their system call.
 * The size after an extending write enters it at any later time, because allocation is delayed:
 *
 *     create a    write a    rename a to b    create c
 *     |-----------:----------|----------------|---------->  journal
 *                 '- - - - - - - - - - - - - - - - - - ->  the new size of a
 *
 * Data is not ordered with any of this. Despite `data=ordered` and `auto_da_alloc`, a size can persist without
 * its data, which then reads as zeros. The journal does not wait for data in a block that the file already has,
 * and new blocks are marked as written only by a later transaction (`dioread_nolock`, since Linux 5.6).
 */
import type { DiskChange, Inode, Survivors } from './disk-change.ts'

/**
 * Adds to `chosen` the changes that ext4 persists no later than those.
 * @param committedCount The journal is known to be committed up to this change number, exclusive.
 */
export function completeForExt4(
  pending: readonly DiskChange[],
  chosen: Survivors,
  committedCount: number,
): Survivors {
  const last = pending.findLast(({ kind, number }) => kind !== 'data' && chosen.has(number))
  const end = Math.max(committedCount, last?.number ?? 0)
  const survivors = new Map(chosen)
  const resized = new Set<Inode>()
  for (const change of pending.toReversed()) {
    if (change.kind === 'data') continue
    const isExplicit = change.kind === 'size' && change.isExplicit
    const isJournaled = change.kind === 'name' || isExplicit
    // Both halves of a move are in one transaction.
    const link = change.kind === 'name' ? change.linkNumber : undefined
    if (link !== undefined && (link < end || chosen.has(link))) survivors.set(change.number, 'whole')
    // An explicit size supersedes the delayed ones before it. A truncation must discard their data.
    if (isJournaled ? change.number < end : resized.has(change.node)) survivors.set(change.number, 'whole')
    if (isExplicit && survivors.get(change.number) === 'whole') resized.add(change.node)
  }
  return survivors
}
