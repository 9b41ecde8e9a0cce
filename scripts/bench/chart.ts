import { formatFigure } from './statistics.ts'

export interface ChartRow {
  readonly label: string
  /** Microseconds by store name. */
  readonly means: Record<string, number>
}

const [margin, labelWidth, columnWidth, barWidth, rowHeight, headerHeight] = [16, 170, 136, 72, 21, 80]
const title = 'Mean microseconds per call (shorter is better)'
const legend =
  'Durable saves (entries × size) to a growing or regularly purged log. Each row has its own scale; the best is bold.'

const columnX = (column: number) => margin + labelWidth + column * columnWidth
const text = (x: number, y: number, content: string, isBold = false) =>
  `<text x="${x}" y="${y}"${isBold ? ' font-weight="bold"' : ''}>${content}</text>`

function drawRow(names: string[], { label, means }: ChartRow, y: number) {
  const measured = names.flatMap((name) => means[name] ?? [])
  const cells = names.flatMap((name, column) => {
    const [x, mean] = [columnX(column), means[name]]
    if (mean === undefined) return text(x, y, 'n/a')
    const width = Math.ceil((mean / Math.max(...measured)) * barWidth)
    const color = name === 'save' ? '#0b62d6' : '#9aa4b1'
    return [
      `<rect x="${x}" y="${y - 11}" width="${width}" height="13" fill="${color}"/>`,
      text(x + width + 5, y, formatFigure(mean), mean === Math.min(...measured)),
    ]
  })
  return [text(margin, y, label), ...cells].join('')
}

/**
 * Returns an SVG image with a column of bars for each store. Its background is opaque, because an image cannot
 * see the theme of its page.
 *
 * @param headings The heading of each column, by store name.
 */
export function drawChart(headings: Record<string, string>, rows: ChartRow[], caption: string) {
  const names = Object.keys(headings)
  const rowY = (row: number) => headerHeight + (row + 1) * rowHeight
  const [width, height] = [columnX(names.length) + margin, rowY(rows.length + 1) + margin]
  const header = Object.values(headings).map((heading, at) => text(columnX(at), headerHeight, heading, true))
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}"
 font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">
<title>${title}</title>
<rect width="100%" height="100%" rx="6" fill="#fff"/>
<g font-size="16">${text(margin, 28, title, true)}</g>
${text(margin, 48, legend)}
${header.join('')}
${rows.map((row, at) => drawRow(names, row, rowY(at))).join('\n')}
<g fill="#59636e">${text(margin, height - margin, caption)}</g>
</svg>
`
}
