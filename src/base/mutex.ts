/** Runs asynchronous tasks one at a time, in FIFO order. */
export class Mutex {
  #last: Promise<unknown> = Promise.resolve()

  /**
   * Runs `task` after all earlier tasks have settled.
   * @param signal If it aborts before that, the call rejects at once, and `task` never runs.
   */
  run<T>(task: () => T | Promise<T>, signal?: AbortSignal): Promise<T> {
    if (signal !== undefined) return this.#runUnlessAborted(task, signal)
    const result = this.#last.then(task)
    this.#last = result.then(ignore, ignore)
    return result
  }

  #runUnlessAborted<T>(task: () => T | Promise<T>, signal: AbortSignal): Promise<T> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted()
      const giveUp = () => reject(signal.reason)
      signal.addEventListener('abort', giveUp)
      this.run(() => {
        signal.removeEventListener('abort', giveUp)
        signal.throwIfAborted()
        return task()
      }).then(resolve, reject)
    })
  }

  /** Resolves when all tasks queued so far have settled. */
  async idle(): Promise<void> {
    await this.#last
  }
}

function ignore(): void {}
