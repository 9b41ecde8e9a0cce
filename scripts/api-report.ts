/**
 * Compares the declarations of both packages with the report in `test/package/api`, so that a review shows every
 * change of the public API. Fails if a public signature has a type that no entry point exports.
 *
 *     npm run api [-- --update]
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import {
  Extractor,
  ExtractorConfig,
  ExtractorLogLevel,
  type ExtractorMessage,
  type IConfigFile,
} from '@microsoft/api-extractor'

interface Manifest {
  readonly name: string
  readonly exports: Record<string, { types?: string }>
}

const { update } = parseArgs({ options: { update: { type: 'boolean', default: false } } }).values
const root = fileURLToPath(new URL('..', import.meta.url))
const scratch = join(root, 'reports/api')

/** API Extractor takes one entry point, so write a module that exports each as a namespace. */
function writeEntryPoint(directory: string, { name, exports }: Manifest) {
  const entries = Object.entries(exports).filter(
    ([path, { types }]) => types && !path.startsWith('./internal'),
  )
  const lines = entries.map(([path, { types = '' }]) => {
    const namespace = path.replace('.', name).replace(/\W/g, '_')
    const file = join('../..', directory, types.replace(/\.d\.ts$/, '.js'))
    return `import * as ${namespace} from '${file}'\nexport { ${namespace} }\n`
  })
  const path = join(scratch, `${name}.d.ts`)
  writeFileSync(path, lines.join(''))
  return path
}

/** A constant, whose name starts in lower case, appears only after `typeof`, and TypeScript inlines its type. */
function messageCallback(message: ExtractorMessage) {
  if (message.messageId === 'ae-forgotten-export' && /"[a-z]\w*" needs/.test(message.text))
    message.logLevel = ExtractorLogLevel.None
}

function compare(directory: string) {
  const packageJsonFullPath = join(root, directory, 'package.json')
  const manifest: Manifest = JSON.parse(readFileSync(packageJsonFullPath, 'utf8'))
  const mainEntryPointFilePath = writeEntryPoint(directory, manifest)
  // No other report covers the internal entry points, so include what the cluster exports from them.
  const paths = {
    'holdfast/internal': [join(root, 'dist/src/api/internal.d.ts')],
    'holdfast/internal/simulation': [join(root, 'dist/src/api/internal/simulation.d.ts')],
  }
  const compilerOptions = { module: 'nodenext', target: 'esnext', types: ['node'], skipLibCheck: true, paths }
  const silent = { default: { logLevel: ExtractorLogLevel.None } }
  const configObject: IConfigFile = {
    projectFolder: root,
    mainEntryPointFilePath,
    newlineKind: 'lf',
    compiler: { overrideTsconfig: { compilerOptions, files: [mainEntryPointFilePath] } },
    apiReport: {
      enabled: true,
      reportFileName: manifest.name,
      reportFolder: join(root, 'test/package/api'),
      reportTempFolder: scratch,
      includeForgottenExports: true,
    },
    messages: {
      compilerMessageReporting: { default: { logLevel: ExtractorLogLevel.Error } },
      extractorMessageReporting: {
        ...silent,
        'ae-forgotten-export': { logLevel: ExtractorLogLevel.Error, addToApiReportFile: false },
      },
      tsdocMessageReporting: silent,
    },
  }
  const config = ExtractorConfig.prepare({
    configObject,
    configObjectFullPath: undefined,
    packageJsonFullPath,
  })
  return Extractor.invoke(config, { localBuild: update, printApiReportDiff: !update, messageCallback })
    .succeeded
}

mkdirSync(scratch, { recursive: true })
if (!['.', 'cluster'].map(compare).every(Boolean)) {
  process.stderr.write(
    'Export each forgotten type, or mark its user @internal. If a change is intended, run: npm run api -- --update\n',
  )
  process.exitCode = 1
}
