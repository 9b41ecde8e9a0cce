/** Makes one allocation of Holdfast's own code fail, as it does under `ulimit -d` or strict overcommit. */

const bufferMethods = ['alloc', 'allocUnsafe', 'allocUnsafeSlow', 'from', 'concat']
const constructors = ['ArrayBuffer', 'Uint8Array', 'Int32Array', 'Uint32Array', 'Float64Array']

type Allocator = (...args: unknown[]) => unknown

export class FailingAllocations implements Disposable {
  /** Allocations are counted only while this is set. */
  isActive = false
  #remaining: number
  readonly #restores: (() => void)[] = []

  /** Replaces the global allocators until it is disposed. `skipped` allocations succeed before one fails. */
  constructor(skipped: number) {
    this.#remaining = skipped
    for (const name of bufferMethods) this.#replace(Buffer, name)
    for (const name of constructors) this.#replace(globalThis, name)
  }

  get hasFailed(): boolean {
    return this.#remaining < 0
  }

  [Symbol.dispose](): void {
    for (const restore of this.#restores) restore()
  }

  #replace(owner: object, name: string): void {
    const original: Allocator = Reflect.get(owner, name)
    const count = (trap: (...args: never[]) => unknown, [source]: unknown[]): void => {
      // A view of existing memory allocates nothing.
      if (!this.isActive || this.hasFailed || source === 0 || source instanceof ArrayBuffer) return
      if (isHoldfast(callerOf(trap)) && this.#remaining-- === 0)
        throw new RangeError('Array buffer allocation failed')
    }
    function apply(target: Allocator, self: unknown, args: unknown[]): unknown {
      count(apply, args)
      return Reflect.apply(target, self, args)
    }
    function construct(target: Allocator, args: unknown[], newTarget: object): object {
      count(construct, args)
      return Reflect.construct(target, args, newTarget === proxy ? target : (newTarget as Allocator))
    }
    const proxy = new Proxy(original, { apply, construct })
    Reflect.set(owner, name, proxy)
    this.#restores.push(() => Reflect.set(owner, name, original))
  }
}

/** The simulated disk stands for the kernel, whose memory is not that of the process. */
function isHoldfast(file: string): boolean {
  return /[\\/]src[\\/](storage|state|base(?![\\/]disk))[\\/]/.test(file)
}

/** Reads the raw call site, because formatting a stack through source maps is slow. */
function callerOf(callee: (...args: never[]) => unknown): string {
  const { prepareStackTrace, stackTraceLimit } = Error
  const holder = { stack: '' }
  Error.stackTraceLimit = 1
  Error.prepareStackTrace = (_, [site]) => site?.getFileName() ?? ''
  try {
    Error.captureStackTrace(holder, callee)
    return holder.stack
  } finally {
    Object.assign(Error, { prepareStackTrace, stackTraceLimit })
  }
}
