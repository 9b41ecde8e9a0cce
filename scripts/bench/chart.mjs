import { formatFigure } from './statistics.mjs'

const [panelWidth, labelWidth, barWidth, rowHeight, margin] = [400, 115, 205, 20, 16]

function drawPanel({ title, bars }) {
  const max = Math.max(1, ...bars.map(({ value }) => value))
  const rows = bars.map(({ label, value }, at) => {
    const [y, width] = [(at + 1) * rowHeight, Math.round((value / max) * barWidth)]
    const color = label.startsWith('Holdfast') ? '#0b62d6' : '#9aa4b1'
    return `<text y="${y}">${label}</text>
<rect x="${labelWidth}" y="${y - 12}" width="${width}" height="15" fill="${color}"/>
<text x="${labelWidth + width + 6}" y="${y}">${formatFigure(value)}</text>`
  })
  return [`<text font-weight="bold">${title}</text>`, ...rows].join('\n')
}

/** Returns an SVG image with two columns of panels, each `{ title, bars: [{ label, value }] }`. */
export function barChart(title, panels) {
  const panelHeight = (Math.max(...panels.map(({ bars }) => bars.length)) + 2) * rowHeight
  const rows = Math.ceil(panels.length / 2)
  const [width, height] = [2 * panelWidth + margin, 2 * rowHeight + rows * panelHeight]
  const groups = panels.map((panel, at) => {
    const [x, y] = [margin + Math.floor(at / rows) * panelWidth, 3 * rowHeight + (at % rows) * panelHeight]
    return `<g transform="translate(${x} ${y})">\n${drawPanel(panel)}\n</g>`
  })
  return `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}"
 font-family="sans-serif" font-size="13" fill="#1f2328">
<title>${title}</title>
<rect width="100%" height="100%" fill="#fff"/>
<text x="${margin}" y="26" font-size="15">${title}</text>
${groups.join('\n')}
</svg>
`
}
