/** Simulated time and concurrency: timers, and the interleaving of asynchronous calls. */

import type { Clock } from '../base/files/index.ts'
import { nextTurn } from '../base/index.ts'
import type { RandomBelow } from './survivors.ts'

/** A system call that yields wherever another thread could run, or yields `hang` to wait for `resume`. */
export type Steps<T> = Generator<'hang' | undefined, T>

interface Task {
  step(): void
  isHung: boolean
}

export class Scheduler implements Clock {
  readonly #random: RandomBelow
  readonly #delayTicks: number
  readonly #tasks = new Set<Task>()
  readonly #timers = new Set<{ readonly dueMs: number; readonly callback: () => void }>()
  #nowMs = 0
  #isScheduled = false
  #isStepping = false

  constructor(random: RandomBelow, delayTicks: number) {
    this.#random = random
    this.#delayTicks = delayTicks
  }

  now(): number {
    return this.#nowMs
  }

  setTimer(delayMs: number, callback: () => void): () => void {
    const timer = { dueMs: this.#nowMs + delayMs, callback }
    this.#timers.add(timer)
    return () => this.#timers.delete(timer)
  }

  advanceTime(durationMs: number): void {
    const endMs = this.#nowMs + durationMs
    for (;;) {
      const [timer] = [...this.#timers].sort((a, b) => a.dueMs - b.dueMs)
      if (timer === undefined || timer.dueMs > endMs) break
      this.#timers.delete(timer)
      this.#nowMs = timer.dueMs
      timer.callback()
    }
    this.#nowMs = endMs
  }

  /**
   * Runs a blocking call. Asynchronous calls advance meanwhile, as they do on a thread pool. A blocking call cannot
   * hang, so that fault has no effect.
   */
  runSync<T>(steps: Steps<T>): T {
    for (;;) {
      const { done, value } = steps.next()
      if (done) return value
      if (value !== 'hang' && this.#delayTicks > 0) this.#advanceTasks()
    }
  }

  run<T>(steps: Steps<T>): Promise<T> {
    return new Promise((resolve, reject) => {
      const task: Task = {
        isHung: false,
        step: () => {
          try {
            const { done, value } = steps.next()
            task.isHung = value === 'hang'
            if (!done) return
            resolve(value)
          } catch (error) {
            reject(error)
          }
          this.#tasks.delete(task)
        },
      }
      this.#tasks.add(task)
      this.#schedule()
    })
  }

  resume(): void {
    for (const task of this.#tasks) task.isHung = false
    this.#schedule()
  }

  async idle(): Promise<void> {
    // Wait for two quiet ticks, because a completion may schedule its follow-up call for the next one.
    for (let quietTicks = 0; quietTicks < 2; quietTicks = this.#isScheduled ? 0 : quietTicks + 1)
      await nextTurn()
  }

  #schedule(): void {
    if (this.#isScheduled || [...this.#tasks].every(({ isHung }) => isHung)) return
    this.#isScheduled = true
    void nextTurn().then(() => {
      this.#isScheduled = false
      this.#advanceTasks()
      this.#schedule()
    })
  }

  #advanceTasks(): void {
    // An `onCall` hook may perform I/O of its own while a task is running.
    if (this.#isStepping) return
    this.#isStepping = true
    for (const task of [...this.#tasks])
      while (this.#tasks.has(task) && !task.isHung && this.#random(this.#delayTicks + 1) === 0) task.step()
    this.#isStepping = false
  }
}
