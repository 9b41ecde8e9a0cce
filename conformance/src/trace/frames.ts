/** Picks the store's own frames from the stack of a system call. A frame that might be wrong is left out. */
import { readFileSync } from 'node:fs'
import { basename, isAbsolute, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'

/** A place in a store's code. JavaScript has a file and a line, and native code only a function. */
export interface Frame {
  readonly function?: string | undefined
  readonly file?: string
  readonly line?: number
}

const maxFrames = 4

// JavaScript

/** The crash tests themselves, whether or not a source map has replaced `dist` by `src`. */
const ownDirectories = ['../../dist/', '../../src/'].map((path) =>
  fileURLToPath(new URL(path, import.meta.url)),
)
const fileSystemWrapper = /[\\/]node_modules[\\/](graceful-fs|fs-extra|jsonfile|universalify)[\\/]/
const v8Frame = /^\s*at (?:async )?(?:(.*?) \((.*):(\d+):\d+\)|(.*):(\d+):\d+)$/

export function parseV8Frames(stack: readonly string[]): Frame[] {
  const frames = stack.flatMap((text) => {
    const [, name, namedPlace, namedLine, place = namedPlace ?? '', line = namedLine] =
      v8Frame.exec(text) ?? []
    const path = place.startsWith('file:') ? fileURLToPath(place) : place
    const isForeign = ownDirectories.some((own) => path.startsWith(own)) || fileSystemWrapper.test(path)
    if (!isAbsolute(path) || isForeign) return []
    const inProject = relative('.', path)
    const file = inProject.startsWith(`..${sep}`) ? path : inProject
    return {
      function: name?.replace(/^(Object|Module)\./, '').replace(/^<anonymous>$/, '') || undefined,
      file,
      line: Number(line),
    }
  })
  return frames.slice(0, maxFrames)
}

// Native code

const nativeFrame = /^ > (.+?)\((.+)\+0x[\da-f]+\) \[0x[\da-f]+\]$/
const systemLibrary = /^(ld|libc|libpthread|libstdc\+\+|libc\+\+|libgcc_s)[-.]/
/** What runs in an interpreter or a virtual machine has no native frames, and neither have the callers. */
const interpreter =
  /^(lib)?(python|pypy|node|nodejs|uv|bun|deno|ruby|perl|php|lua|luajit|java|jvm|nio|beam|dotnet|coreclr|System\.Native|tclsh|tcl|bash|dash|busybox)(\d[\w.-]*|\.(so|smp).*)?$/
const goRuntime =
  /^(syscall|runtime|internal|os|io|bufio|bytes|strings|sync|time|fmt|log|path|reflect|encoding|compress|archive|hash|golang\.org\/x\/sys|holdfast\/conformance)[./]/
const rustOrCppRuntime =
  /^<*(&(mut )?)?(std|core|alloc|__gnu_cxx)::|^<\w+ as (std|core)::|^(_start|__rust_try)$/
/** What the Rust compiler generates to call a function pointer or a closure. */
const rustShim = / as core::ops::function::Fn\w*<.*>>::call\w*(::\{shim[^}]*\})?$/

export function parseNativeFrames(stack: readonly string[]): Frame[] {
  const frames: Frame[] = []
  const trusted = new Map<string, boolean>()
  for (const text of stack) {
    const [, binary = '', name = ''] = nativeFrame.exec(text) ?? []
    if (frames.length === maxFrames || interpreter.test(basename(binary)) || name.startsWith('std::rt::'))
      break
    if (name === '' || systemLibrary.test(basename(binary))) continue
    if ([goRuntime, rustOrCppRuntime, rustShim].some((runtime) => runtime.test(name))) continue
    if (!trusted.has(binary)) trusted.set(binary, hasSymbolTable(binary))
    if (trusted.get(binary)) frames.push({ function: name })
  }
  return frames
}

const symbolTableType = 2

/**
 * In a stripped binary, strace names the nearest exported function, which is often the wrong one. This looks for
 * the section `.symtab` in a 64-bit, little-endian ELF file.
 */
function hasSymbolTable(path: string): boolean {
  try {
    const elf = readFileSync(path)
    const [offset, size, count] = [
      Number(elf.readBigUInt64LE(0x28)),
      elf.readUInt16LE(0x3a),
      elf.readUInt16LE(0x3c),
    ]
    return Array.from({ length: count }, (_, at) => elf.readUInt32LE(offset + at * size + 4)).includes(
      symbolTableType,
    )
  } catch {
    // A workload may have built its program in a directory that is gone, or the file has another format.
    return false
  }
}
