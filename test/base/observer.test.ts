import assert from 'node:assert/strict'
import { describe, test } from 'vitest'
import { FailpointRegistry } from '../../failpoints/index.ts'
import {
  CorruptionError,
  InvalidArgumentError,
  LogGapError,
  notify,
  PoisonedError,
  type StoreObserver,
  WriteFailedError,
} from '../../src/base/index.ts'
import { SimulatedDisk } from '../../src/disk/index.ts'
import { type DeferrableOp, MemoryLog } from '../../src/storage/log/index.ts'
import { openJournalBackend } from '../../src/storage/log/single/open-log.ts'
import { StoredLog } from '../../src/storage/log/stored-log.ts'
import { captureWarnings } from '../support/captured.ts'
import { errorOf } from '../support/thrown-by.ts'

interface RecordedEvent {
  readonly kind: string
  readonly [field: string]: unknown
}

/** Records events. Durations vary, so they are checked to be non-negative and then dropped. */
class Recorder implements StoreObserver {
  readonly events: RecordedEvent[] = []

  readonly onOpen = (event: object): void => this.#record('open', { ...event })
  readonly onOperation = (event: object): void => this.#record('write', { ...event })
  readonly onFailure = (event: object): void => this.#record('failure', { ...event })
  readonly onClose = (event: object): void => this.#record('close', { ...event })

  /** Returns the events recorded since the previous call. */
  take(): RecordedEvent[] {
    return this.events.splice(0)
  }

  #record(
    kind: string,
    {
      durationMs,
      stats: _stats,
      store: _store,
      readFreeBytes: _read,
      ...event
    }: Partial<Record<string, unknown>>,
  ): void {
    if (kind === 'open' || kind === 'write')
      assert.ok(typeof durationMs === 'number' && durationMs >= 0, `durationMs ${durationMs}`)
    this.events.push({ kind, ...event })
  }
}

const noCounts = { appendedEntries: 0, appendedBytes: 0, truncatedEntries: 0, trimmedEntries: 0 }

function failure(operation: string, reason: string, error: unknown, batch = [operation]): RecordedEvent {
  return { kind: 'failure', log: 'log', operation, batch, reason, error }
}

function bytes(...lengths: number[]): Uint8Array[] {
  return lengths.map((length) => new Uint8Array(length))
}

function observed(): { log: MemoryLog; recorder: Recorder; failpoints: FailpointRegistry } {
  const recorder = new Recorder()
  const failpoints = new FailpointRegistry()
  const log = new MemoryLog({ observer: recorder, failpoints })
  recorder.take()
  return { log, recorder, failpoints }
}

describe('onOpen()', () => {
  test('reports the name of the log', () => {
    const recorder = new Recorder()
    new MemoryLog({ observer: recorder, name: 'mine' })
    assert.deepEqual(recorder.take(), [{ kind: 'open', log: 'mine', discardedTail: undefined }])
  })

  test('is not called if opening fails', () => {
    const recorder = new Recorder()
    const failpoints = new FailpointRegistry()
    failpoints.arm('log.open', 'return')
    assert.throws(() => new MemoryLog({ observer: recorder, failpoints }), WriteFailedError)
    assert.deepEqual(recorder.take(), [])
  })
})

describe('onOperation()', () => {
  test('reports the entries and bytes that a commit appended', () => {
    const { log, recorder } = observed()
    log.writeSync([{ kind: 'append', entries: bytes(3, 4) }])
    assert.deepEqual(recorder.take(), [
      {
        kind: 'write',
        log: 'log',
        operation: 'write',
        durability: 'blocking',
        ...noCounts,
        appendedEntries: 2,
        appendedBytes: 7,
      },
    ])
  })

  test('reports the entries that a commit truncated and trimmed', () => {
    const { log, recorder } = observed()
    log.writeSync([{ kind: 'append', entries: bytes(1, 1, 1, 1, 1) }])
    recorder.take()
    log.writeSync([
      { kind: 'replaceSuffix', from: 3, entries: bytes(8) },
      { kind: 'trim', upTo: 2 },
    ])
    assert.deepEqual(recorder.take()[0], {
      kind: 'write',
      log: 'log',
      operation: 'write',
      durability: 'blocking',
      appendedEntries: 1,
      appendedBytes: 8,
      truncatedEntries: 2,
      trimmedEntries: 2,
    })
  })

  test('runs after the write becomes visible', () => {
    const seen: number[] = []
    const log: MemoryLog = new MemoryLog({
      observer: {
        onOperation: () => seen.push(log.nextIndex),
      },
    })
    log.writeSync([{ kind: 'append', entries: bytes(1, 1) }])
    assert.deepEqual(seen, [2])
  })

  test('reports a deferred write', () => {
    const { log, recorder } = observed()
    log.defer([{ kind: 'setCompactedIndex', index: 1 }])
    assert.deepEqual(recorder.take(), [
      { kind: 'write', log: 'log', operation: 'defer', durability: 'deferred', ...noCounts },
    ])
  })

  test('counts a deferred trim once, and not again on flush', () => {
    const { log, recorder } = observed()
    log.writeSync([{ kind: 'append', entries: bytes(1, 1) }])
    recorder.take()
    log.defer([{ kind: 'trim', upTo: 2 }])
    log.flushSync()
    const trimmed = recorder
      .take()
      .map(({ kind, operation, trimmedEntries }) => [kind, operation, trimmedEntries])
    assert.deepEqual(trimmed, [
      ['write', 'defer', 2],
      ['write', 'flush', 0],
    ])
  })

  test('is not called for a flush or close with nothing to write', () => {
    const { log, recorder } = observed()
    log.flushSync()
    log.close()
    assert.deepEqual(
      recorder.take().map(({ kind }) => kind),
      ['close'],
    )
  })

  test('reports the final flush as the operation "close"', () => {
    const recorder = new Recorder()
    const log = new MemoryLog({ observer: recorder })
    log.writeSync([{ kind: 'append', entries: bytes(1, 1) }])
    log.writeSync([{ kind: 'trim', upTo: 1 }])
    recorder.take()
    log.defer([{ kind: 'setCompactedIndex', index: 1 }])
    log.close()
    const writes = recorder.take().filter(({ kind }) => kind === 'write')
    assert.deepEqual(
      writes.map(({ operation, durability }) => [operation, durability]),
      [
        ['defer', 'deferred'],
        ['close', 'blocking'],
      ],
    )
  })
})

describe('onFailure() for a write', () => {
  test('reports a rejected commit and its reason', () => {
    const { log, recorder } = observed()
    const error = errorOf(() => log.writeSync([{ kind: 'replaceSuffix', from: 5, entries: bytes(1) }]))
    assert.ok(error instanceof LogGapError)
    assert.deepEqual(recorder.take(), [failure('write', 'invalid', error, ['replace_suffix'])])
  })

  test('reports a rejected deferred write', () => {
    const { log, recorder } = observed()
    const error = errorOf(() => log.defer([{ kind: 'append', entries: [] } as unknown as DeferrableOp]))
    assert.ok(error instanceof InvalidArgumentError)
    assert.deepEqual(recorder.take(), [failure('defer', 'invalid', error, ['append'])])
  })

  test.each([
    ['return', 'injected'],
    ['throw(x)', 'injected'],
    ['return(ENOSPC)', 'no_space'],
    ['return(EROFS)', 'read_only'],
    ['return(EIO)', 'io'],
  ])('reports a commit failed by %s with reason %s', (action, reason) => {
    const { log, recorder, failpoints } = observed()
    failpoints.arm('log.commit.inside', action)
    const error = errorOf(() => log.writeSync([{ kind: 'append', entries: bytes(1) }]))
    assert.deepEqual(recorder.take(), [failure('write', reason, error, ['append'])])
  })

  test('reports a lost deferred write', () => {
    const { log, recorder, failpoints } = observed()
    failpoints.arm('log.defer', 'return')
    const error = errorOf(() => log.defer([{ kind: 'setCompactedIndex', index: 1 }]))
    assert.deepEqual(recorder.take(), [failure('defer', 'injected', error, ['set_compacted_index'])])
  })

  test('does not report writes refused by a poisoned log', () => {
    const { log, recorder, failpoints } = observed()
    failpoints.arm('log.commit.after', '1*return')
    errorOf(() => log.writeSync([{ kind: 'append', entries: bytes(1) }]))
    recorder.take()
    const error = errorOf(() => log.flushSync())
    assert.ok(error instanceof PoisonedError)
    assert.deepEqual(recorder.take(), [])
  })

  test('reports a failed final flush before the close event', () => {
    const { log, recorder, failpoints } = observed()
    log.defer([{ kind: 'setCompactedIndex', index: 1 }])
    recorder.take()
    failpoints.arm('log.close', 'return(ENOSPC)')
    const error = errorOf(() => log.close())
    assert.deepEqual(recorder.take(), [
      failure('close', 'no_space', error, ['set_compacted_index']),
      { kind: 'close', log: 'log', hasFailed: false },
    ])
  })
})

describe('onFailure() for a read', () => {
  test('receives the same error as the caller', () => {
    const { log, recorder, failpoints } = observed()
    log.writeSync([{ kind: 'append', entries: bytes(1) }])
    recorder.take()
    failpoints.arm('log.read', 'return')
    const error = errorOf(() => log.get(0))
    assert.ok(error instanceof CorruptionError)
    assert.deepEqual(recorder.take(), [
      { kind: 'failure', log: 'log', operation: 'read', reason: 'corrupt', error },
    ])
  })
})

describe('onClose()', () => {
  test.each(['close', 'abort'] as const)('is called once after %s', (method) => {
    const { log, recorder } = observed()
    log[method]()
    log.close()
    log.abort()
    assert.deepEqual(recorder.take(), [{ kind: 'close', log: 'log', hasFailed: false }])
  })
})

/** Runs `body` and returns its process warnings, which are emitted on the next tick. */
async function collectWarnings(body: () => void): Promise<Error[]> {
  const warnings = captureWarnings()
  body()
  await new Promise((resolve) => setImmediate(resolve))
  return warnings
}

describe('an observer that throws', () => {
  const observerError = new Error('observer failed')
  const throwError = (): never => {
    throw observerError
  }

  test('causes process warnings without failing the write', async () => {
    const disk = new SimulatedDisk()
    const warnings = await collectWarnings(() => {
      const observer = {
        onOpen: throwError,
        onOperation: throwError,
        onClose: throwError,
      }
      const log = new MemoryLog({ disk, observer })
      log.writeSync([{ kind: 'append', entries: bytes(1) }])
      log.defer([{ kind: 'setCompactedIndex', index: 1 }])
      assert.deepEqual([log.nextIndex, log.compactedIndex], [1, 1])
      log.close()
    })
    // Events: open (1), commit (1), deferred write (1), final flush (1) and close (1).
    assert.deepEqual(
      warnings,
      Array.from({ length: 5 }, () => observerError),
    )
    const { nextIndex, compactedIndex } = new MemoryLog({ disk })
    assert.deepEqual([nextIndex, compactedIndex], [1, 1])
  })

  test('does not mask the original error', async () => {
    const failpoints = new FailpointRegistry()
    const warnings = await collectWarnings(() => {
      const log = new MemoryLog({
        failpoints,
        observer: { onFailure: throwError },
      })
      assert.throws(() => log.writeSync([{ kind: 'trim', upTo: -1 }]), InvalidArgumentError)
      failpoints.arm('log.read', 'return')
      assert.throws(() => log.getMeta('a'), CorruptionError)
    })
    assert.deepEqual(warnings, [observerError, observerError])
  })

  test('may throw a value other than an Error', async () => {
    const warnings = await collectWarnings(() =>
      notify(() => {
        throw 'a text'
      }),
    )
    assert.deepEqual(
      warnings.map(({ name, message }) => [name, message]),
      [['HoldfastObserverWarning', 'a text']],
    )
  })
})

test('accepts an observer without methods', () => {
  const log = new MemoryLog({ observer: {} })
  log.writeSync([{ kind: 'append', entries: bytes(1) }])
  log.close()
})

test('reports onClose once even if closing the backend fails', () => {
  const observer = new Recorder()
  const backend = openJournalBackend('/log', {
    name: 'log',
    failpoints: undefined,
    fileSystem: new SimulatedDisk(),
    create: true,
  })
  const end = backend.end.bind(backend)
  backend.end = (mode) => {
    end(mode)
    throw new Error('close failed')
  }
  const log = new StoredLog(backend, { observer })
  assert.throws(() => log.close(), /close failed/)
  log.close()
  assert.equal(observer.take().filter(({ kind }) => kind === 'close').length, 1)
})
