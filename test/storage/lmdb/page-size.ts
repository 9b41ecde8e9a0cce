/** Returns the page size of an LMDB data file. It is that of the host: 16 KiB on Apple silicon, and usually 4 KiB. */
export const pageSizeOf = (dataFile: Buffer): number => dataFile.readUInt32LE(48)
