/**
 * A replay token encodes a failure as `mode:kind:steps:faultParams:checksum`. Without the checksum, a token that
 * was cut short would replay another history, and pass.
 */
import { crc32 } from 'node:zlib'
import type { Kind } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'

interface Replay {
  readonly mode: string
  readonly kind: Kind
  readonly steps: readonly StepChoices[]
  readonly faultParams: readonly number[]
}

const checksumOf = (text: string): string => (crc32(text) % 36 ** 4).toString(36)

/** A lone step without choices would look like no step. Missing choices replay as 0. */
const keepVisible = (step: StepChoices): StepChoices => (step.length === 0 ? [0] : step)

export function formatToken({ mode, kind, steps, faultParams }: Replay): string {
  const body = [mode, kind, formatSteps(steps.map(keepVisible)), formatSteps([faultParams])].join(':')
  return `${body}:${checksumOf(body)}`
}

/** Returns `undefined` if the token is malformed. */
export function parseToken(token: string): Replay | undefined {
  const [mode = '', kind = '', steps = '', faultParams = '', checksum] = token.split(':')
  if (checksum !== checksumOf([mode, kind, steps, faultParams].join(':'))) return undefined
  return {
    mode,
    kind: kind as Kind,
    steps: steps === '' ? [] : parseSteps(steps),
    faultParams: parseSteps(faultParams)[0] ?? [],
  }
}

/** Encodes choices in base 36, with dots between choices and commas between steps. `step-N` repeats a step. */
function formatSteps(steps: readonly StepChoices[]): string {
  const runs: { readonly text: string; count: number }[] = []
  for (const step of steps) {
    const text = step.map((number) => number.toString(36)).join('.')
    const last = runs.at(-1)
    if (last?.text === text) last.count += 1
    else runs.push({ text, count: 1 })
  }
  return runs.map(({ text, count }) => (count === 1 ? text : `${text}-${count}`)).join(',')
}

function parseSteps(text: string): StepChoices[] {
  return text.split(',').flatMap((run) => {
    const [step = '', count = 1] = run.split('-')
    const choices = step === '' ? [] : step.split('.').map((digits) => Number.parseInt(digits, 36))
    return Array.from({ length: Number(count) }, () => choices)
  })
}
