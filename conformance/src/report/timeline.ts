/** Draws the calls, writes and syncs before a crash as an SVG image with one lane per file. */
import type { TimelineMark } from '../trace/recorder.ts'
import { escapeMarkup } from './escape-markup.ts'

const columnWidth = 16
const laneHeight = 26
const top = 64
const characterWidth = 7.5
const maxLabelLength = 36
const symbols = {
  call: '▶',
  acknowledgement: '✓',
  write: '■',
  sync: '●',
  directory: '◆',
  fault: '!',
  lost: '✕',
  torn: '◩',
}

const legend = Object.entries(symbols).map(
  ([name, symbol]) => `<span class="${name}">${symbol}</span>&nbsp;${name}`,
)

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
  const earlier = all.slice(0, -32).filter(({ fate, kind }) => fate !== undefined || kind === 'fault')
  const shown = new Set([call, first, ...earlier.slice(-6), ...all.slice(-32)])
  const marks = all.filter((mark, at) => shown.has(mark) && (at >= start || mark.kind === 'fault'))
  const lanes = [...new Set([undefined, first?.path, ...marks.map(({ path }) => path)])]
  const longest = Math.max(...lanes.map((path = 'calls') => path.length))
  const labelWidth = Math.ceil(characterWidth * Math.min(longest, maxLabelLength))
  const [end, height] = [labelWidth + (marks.length + 1) * columnWidth, top + lanes.length * laneHeight]
  const rows = lanes.map((path = 'calls', at) => {
    const y = top + at * laneHeight
    const label = escapeMarkup(path.length > maxLabelLength ? `${path.slice(0, 8)}…${path.slice(-27)}` : path)
    return `<text y="${y}">${label}<title>${escapeMarkup(path)}</title></text><path d="M${labelWidth} ${y}H${end}"/>`
  })
  const points = marks.map(({ kind, fate, path, text, phase }, at) => {
    const [x, y] = [labelWidth + (at + 1) * columnWidth, top + lanes.indexOf(path) * laneHeight]
    const label = `<path d="M${x} ${y}V${height - 14}"/><text transform="translate(${x} ${y - 14}) rotate(-45)">${escapeMarkup(phase)}</text>`
    const title = `<title>${escapeMarkup(fate ? `${fate}: ${text}` : text)}</title>`
    return `${kind === 'call' ? label : ''}<text class="mark ${fate ?? kind}" x="${x}" y="${y}">${symbols[fate ?? kind]}${title}</text>`
  })
  return `<figure>${describeLoss(lost)}<div class="scroll"><svg width="${end + 50}" height="${height}" role="img" aria-label="Timeline up to the crash">
${[...rows, ...points].join('\n')}
<path class="crash" d="M${end} ${top - 14}V${height - 10}"/><text class="lost" x="${end + 6}" y="${top}">crash</text>
</svg></div><figcaption>${legend.join(' &ensp;')}<br>${marks.length} of ${all.length} events, in order. Hover over one for details.</figcaption></figure>`
}
