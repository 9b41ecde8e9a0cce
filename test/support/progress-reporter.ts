import { DefaultReporter, type TestModule, type TestSpecification } from 'vitest/node'

/** The other tiers keep a line for each file, because one file can take minutes. */
const isBrief = ({ project }: TestModule): boolean => ['quick', 'cluster'].includes(project.name)

const filesPerLine = 20

/** Prints progress and the summary, and details only for the files that fail. */
export class ProgressReporter extends DefaultReporter {
  #files = 0
  #finished = 0

  override onTestRunStart(specifications: readonly TestSpecification[]): void {
    super.onTestRunStart(specifications)
    this.#files = specifications.length
    this.#finished = 0
  }

  protected override printTestModule(module: TestModule): void {
    if (!isBrief(module) || module.state() === 'failed') super.printTestModule(module)
    this.#finished += 1
    // A terminal already shows live counters.
    if (!this.isTTY && this.#finished % filesPerLine === 0)
      this.log(`Ran ${this.#finished} of ${this.#files} test files`)
  }
}
