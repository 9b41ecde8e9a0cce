import type { KeyValueEntry, WatchEvent } from '../../../src/state/kv/index.ts'

const formatEntry = ({ key, value }: KeyValueEntry): string => `${key}=${value}`

function formatEvent(event: WatchEvent): string {
  const head = `${event.revision} ${event.kind}`
  if (event.kind === 'reset') return [head, ...event.entries.map(formatEntry)].join(' ')
  return `${head} ${event.kind === 'put' ? formatEntry(event) : event.key}`
}

/** Formats the next `count` events without ending the watch. */
export async function takeEvents(events: AsyncIterator<WatchEvent>, count: number): Promise<string[]> {
  const taken: string[] = []
  while (taken.length < count) {
    const next = await events.next()
    taken.push(next.done ? 'done' : formatEvent(next.value))
  }
  return taken
}
