import { resolve } from 'node:path'
import { installIn } from './install.ts'

export const example = resolve('examples/embed')

export const installExample = () => installIn(example, '--ignore-scripts')
