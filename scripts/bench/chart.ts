import { formatFigure } from './statistics.ts'

export interface Bar {
  readonly label: string
  readonly kind: keyof typeof kinds
  readonly microseconds: number
}

export interface Panel {
  readonly title: string
  readonly bars: readonly Bar[]
}

const kinds = {
  holdfast: { name: 'Holdfast', color: '#0b62d6' },
  node: { name: 'Databases for Node.js', color: '#e08a1e' },
  native: { name: 'The fastest Raft logs in Go and Rust', color: '#9aa4b1' },
}
const [margin, headerHeight, panelWidth, labelWidth, barWidth, rowHeight] = [16, 84, 410, 130, 205, 19]
const columns = 2
const title = 'Mean microseconds per call (shorter is better)'

const text = (x: number, y: number, content: string, isBold = false) =>
  `<text x="${x}" y="${y}"${isBold ? ' font-weight="bold"' : ''}>${content}</text>`
const box = (x: number, y: number, width: number, color: string) =>
  `<rect x="${x}" y="${y - 11}" width="${width}" height="13" fill="${color}"/>`

/** Sorts the bars, so that the place of a store shows at once. Each panel has its own scale. */
function drawPanel({ title, bars }: Panel, x: number, top: number): string {
  const longest = Math.max(...bars.map(({ microseconds }) => microseconds))
  const rows = bars
    .toSorted((a, b) => a.microseconds - b.microseconds)
    .map(({ label, kind, microseconds }, row) => {
      const [y, width] = [top + (row + 1) * rowHeight + 2, Math.ceil((microseconds / longest) * barWidth)]
      const isOurs = kind === 'holdfast'
      const figure = text(x + labelWidth + width + 5, y, formatFigure(microseconds), isOurs)
      return text(x, y, label, isOurs) + box(x + labelWidth, y, width, kinds[kind].color) + figure
    })
  return [`<g font-size="14">${text(x, top, title, true)}</g>`, ...rows].join('\n')
}

/** Returns an SVG image. Its background is opaque, because an image cannot see the theme of its page. */
export function drawChart(panels: readonly Panel[], caption: string): string {
  const panelHeight = (Math.max(...panels.map(({ bars }) => bars.length)) + 2) * rowHeight
  const width = 2 * margin + columns * panelWidth
  const height = headerHeight + Math.ceil(panels.length / columns) * panelHeight + margin
  const legend = Object.values(kinds).map(({ name, color }, at) => {
    const x = margin + ([0, 100, 280][at] ?? 0)
    return box(x, 52, 13, color) + text(x + 18, 52, name)
  })
  const drawn = panels.map((panel, at) =>
    drawPanel(
      panel,
      margin + (at % columns) * panelWidth,
      headerHeight + Math.floor(at / columns) * panelHeight,
    ),
  )
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}"
 font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">
<title>${title}</title>
<rect width="100%" height="100%" rx="6" fill="#fff"/>
<g font-size="16">${text(margin, 28, title, true)}</g>
${legend.join('')}
${drawn.join('\n')}
<g fill="#59636e">${text(margin, height - margin, caption)}</g>
</svg>
`
}
