/** Draws the calls, writes and syncs around a fault as an SVG image with one lane per file. */
import type { TimelineMark } from '../trace/recorder.ts'
import { escapeMarkup } from './escape-markup.ts'

const columnWidth = 16
const laneHeight = 26
const top = 92
const characterWidth = 7.5
const maxLabelLength = 36
const symbols = {
  call: '▶',
  acknowledgement: '✓',
  write: '■',
  sync: '●',
  directory: '◆',
  fault: '!',
  crash: '↯',
  lost: '✕',
  torn: '◩',
}

const legend = Object.entries(symbols).map(
  ([name, symbol]) => `<span class="${name}">${symbol}</span>&nbsp;${name}`,
)

const isFault = ({ kind }: TimelineMark): boolean => kind === 'fault' || kind === 'crash'

const describeError = (mark: TimelineMark | undefined): string =>
  mark?.kind === 'fault'
    ? `<p class="fault">Injected: ${escapeMarkup(`${mark.text} during ${mark.phase}`)}</p>`
    : ''

function describeLoss([first, ...others]: readonly TimelineMark[]): string {
  if (first === undefined) return ''
  const text = `${first.text}, made during ${first.phase}${others.length > 0 ? `, and ${others.length} more` : ''}`
  return `<p class="lost">${first.fate === 'torn' ? 'Torn' : 'Lost'}: ${escapeMarkup(text)}</p>`
}

export function drawTimeline(all: readonly TimelineMark[]): string {
  const lost = all.filter(({ fate }) => fate !== undefined)
  const [first] = lost
  // Start at the call that made the first lost write, because nothing before it explains the finding.
  const call = first && all.slice(0, all.indexOf(first)).findLast(({ kind }) => kind === 'call')
  const start = first === undefined ? 0 : all.indexOf(call ?? first)
  // A crash that follows an I/O error only brings its effect to light.
  const injected = all.find(({ kind }) => kind === 'fault') ?? all.findLast(({ kind }) => kind === 'crash')
  const earlier = all.slice(0, -32).filter((mark) => mark.fate !== undefined || isFault(mark))
  const shown = new Set([call, first, injected, ...earlier.slice(-6), ...all.slice(-32)])
  const marks = all.filter((mark, at) => shown.has(mark) && (at >= start || isFault(mark)))
  const lanes = [...new Set([undefined, first?.path, ...marks.map(({ path }) => path)])]
  const longest = Math.max(...lanes.map((path = 'calls') => path.length))
  const labelWidth = Math.ceil(characterWidth * Math.min(longest, maxLabelLength))
  const [end, height] = [labelWidth + (marks.length + 1) * columnWidth, top + lanes.length * laneHeight]
  const rows = lanes.map((path = 'calls', at) => {
    const y = top + at * laneHeight
    const label = escapeMarkup(path.length > maxLabelLength ? `${path.slice(0, 8)}…${path.slice(-27)}` : path)
    return `<text y="${y}">${label}<title>${escapeMarkup(path)}</title></text><path d="M${labelWidth} ${y}H${end}"/>`
  })
  const points = marks.map((mark, at) => {
    const { kind, fate, path, text, phase } = mark
    const [x, y] = [labelWidth + (at + 1) * columnWidth, top + lanes.indexOf(path) * laneHeight]
    const name = kind === 'call' ? phase : kind === 'fault' ? 'I/O error' : text
    const label = `<g${mark === injected ? ' class="injected"' : ''}><path d="M${x} ${top}V${height - 14}"/><text transform="translate(${x} ${top - 14}) rotate(-45)">${escapeMarkup(name)}</text></g>`
    const title = `<title>${escapeMarkup(fate ? `${fate}: ${text}` : text)}</title>`
    return `${kind === 'call' || isFault(mark) ? label : ''}<text class="mark ${fate ?? kind}" x="${x}" y="${y}">${symbols[fate ?? kind]}${title}</text>`
  })
  return `<figure>${describeError(injected)}${describeLoss(lost)}<div class="scroll"><svg width="${end + 60}" height="${height}" role="img" aria-label="Timeline of the finding">
${[...rows, ...points].join('\n')}
</svg></div><figcaption>${legend.join(' &ensp;')}<br>${marks.length} of ${all.length} events, in order. Hover over one for details.</figcaption></figure>`
}
