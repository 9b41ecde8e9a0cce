/** Checks that an acknowledgement takes the place of its reply, wherever the scheduler put its message. */
import { expect, test } from 'vitest'
import type { ChildMessage } from '../../src/recording/child.ts'
import { ReplyOrder } from '../../src/recording/reply-order.ts'
import { CallReader, escapeText, type TracedCall } from '../../src/trace/traced-call.ts'

const write = (path: string, text: string): TracedCall => ({
  thread: 2,
  name: 'write',
  args: [`1<${escapeText(path)}>`, `"${escapeText(text)}"`],
  result: `${text.length}`,
})
const reply = write('socket:[1]', '{}\n')

const reader = new CallReader()
const parse = (line: string) => reader.parse(`2 ${line}`) as TracedCall

const calls: Readonly<Record<string, TracedCall>> = {
  sync: { thread: 3, name: 'fsync', args: [], result: '0' },
  reply,
  'two-replies': write('socket:[1]', '{}\n{}\n'),
  'half-reply': write('socket:[1]', '{'),
  'reply-starts': parse(`write(${reply.args.join(', ')}, 3 <unfinished ...>`),
  'reply-ends': parse('<... write resumed>) = 3'),
  log: write('socket:[2]', '{}\n'),
}

const messages: Readonly<Record<string, ChildMessage>> = {
  STARTED: { kind: 'started', at: 0, action: { kind: 'call', call: {}, choices: [] } },
  FIRST: { kind: 'part-durable', at: 0, part: 0 },
  SECOND: { kind: 'part-durable', at: 0, part: 1 },
  ENDED: { kind: 'ended', result: { returned: null }, isFaulted: false, isUnobserved: true },
  FAILED: { kind: 'ended', result: { threw: 'Error' }, isFaulted: false, isUnobserved: true },
  CLOSED: { kind: 'closed' },
}

/** Starts a step, and returns what has been passed on by the end of `trace`. */
function reorder(trace: string): string {
  const names: string[] = []
  const order = new ReplyOrder((call) =>
    names.push(`${Object.keys(calls).find((name) => calls[name] === call)}`),
  )
  order.addMessage({ kind: 'opened', observed: {}, replyChannels: ['socket:[1]'] }, () => undefined)
  for (const name of ['STARTED', ...trace.split(' ')]) {
    const [call, message] = [calls[name], messages[name]]
    if (call) order.addCall(call)
    if (message) order.addMessage(message, () => names.push(name))
  }
  return names.slice(1).join(' ')
}

test.each([
  ['reply sync ENDED', 'reply ENDED sync'],
  ['reply sync CLOSED', 'reply CLOSED sync'],
  ['reply sync FIRST reply ENDED', 'reply FIRST sync reply ENDED'],
  ['reply sync reply sync FIRST ENDED', 'reply FIRST sync reply ENDED sync'],
  ['reply sync reply sync SECOND FAILED', 'reply sync reply SECOND sync FAILED'],
  ['two-replies sync FIRST ENDED', 'two-replies FIRST ENDED sync'],
  ['reply-starts sync reply-ends ENDED', 'reply-starts ENDED sync reply-ends'],
  ['reply ENDED STARTED reply sync FIRST', 'reply ENDED STARTED reply FIRST sync'],
])('%s becomes %s', (trace, expected) => {
  expect(reorder(trace)).toBe(expected)
})

test.each([
  ['the store makes no reply that can be traced', 'sync FIRST sync ENDED'],
  ['a line goes to another file', 'log sync ENDED'],
  ['a reply is incomplete', 'half-reply sync reply FIRST'],
  ['no reply has been made yet', 'sync log sync'],
  ['no acknowledgement is due', 'reply ENDED sync reply sync'],
  ['the call failed', 'reply sync FAILED'],
  ['a reply ends during the next step', 'reply-starts ENDED STARTED reply-ends sync reply FIRST'],
])('keeps the order if %s', (_, trace) => {
  expect(reorder(trace)).toBe(trace)
})
