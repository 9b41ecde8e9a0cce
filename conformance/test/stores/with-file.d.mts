export function withFile(path: string, flags: string, body: (descriptor: number) => void): void
