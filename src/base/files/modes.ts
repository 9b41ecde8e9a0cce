/**
 * The modes of what a store creates. They are given at creation, because another user could keep a descriptor
 * that was opened before a `chmod`. The files need their own mode, because a store is often created in a
 * directory that exists and is open to everyone, such as a mount point.
 */
export const privateFileMode = 0o600
export const privateDirectoryMode = 0o700
