/** A replay token encodes a failure as `mode:kind:steps[:faultParams]`, for example `kill:log:0.0.5,,1`. */
import type { Kind } from '../core/adapter.ts'
import type { StepChoices } from '../core/draw.ts'

interface Replay {
  readonly mode: string
  readonly kind: Kind
  readonly steps: readonly StepChoices[]
  readonly faultParams: readonly number[]
}

export function formatToken({ mode, kind, steps, faultParams }: Replay): string {
  return [
    mode,
    kind,
    formatSteps(steps),
    ...(faultParams.length > 0 ? [formatSteps([faultParams])] : []),
  ].join(':')
}

/** Returns `undefined` if the token is malformed. */
export function parseToken(token: string): Replay | undefined {
  if (!/^[a-z-]+:[a-z-]+:[0-9a-z.,]*(:[0-9a-z.]+)?$/.test(token)) return undefined
  const [mode = '', kind = '', steps = '', faultParams = ''] = token.split(':')
  return {
    mode,
    kind: kind as Kind,
    steps: steps === '' ? [] : parseSteps(steps),
    faultParams: parseSteps(faultParams)[0] ?? [],
  }
}

/** Encodes choices in base 36, with dots between choices and commas between steps. */
function formatSteps(steps: readonly StepChoices[]): string {
  return steps.map((step) => step.map((number) => number.toString(36)).join('.')).join(',')
}

function parseSteps(text: string): StepChoices[] {
  return text
    .split(',')
    .map((step) => (step === '' ? [] : step.split('.').map((digits) => Number.parseInt(digits, 36))))
}
