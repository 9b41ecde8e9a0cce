/**
 * Causes one fault at a time under a shared journal with 100 logs, each with a replica. The metrics are scraped once in
 * each simulated minute, and promtool evaluates all rules and panels on those scrapes.
 */
import { spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SharedJournal } from 'holdfast'
import { SimulatedDisk } from 'holdfast/disk'
import { FailpointRegistry } from 'holdfast/failpoints'
import { createMetrics } from 'holdfast/metrics'
import { RaftStorage } from 'holdfast/raft'
import { clusterComponents } from 'holdfast-cluster'
import { Replica, raftLog } from 'holdfast-cluster/replica'
import { Registry } from 'prom-client'
import { describe, expect, onTestFinished, test, vi } from 'vitest'
import { Path, readFileSync } from '../../../src/base/files/index.ts'
import { queriesOf, storagePanels } from '../../../test/metrics/dashboard.ts'
import { root } from '../../../test/support/document-examples.ts'
import { temporaryDirectory } from '../../../test/support/temporary-directory.ts'
import { panels, queryOf } from './dashboard.ts'

const logs = 100
const target = 'job="holdfast",instance="a"'
const firstRow = ['Failing stores', 'Stalled stores', 'Corrupt stores', 'Processes down'] as const

interface Group {
  readonly storage: RaftStorage
  readonly replica: Replica<string, void>
}

class MonitoredNode {
  readonly disk = new SimulatedDisk({ capacityBytes: 2 ** 30 })
  readonly failpoints = new FailpointRegistry()
  readonly registry = new Registry()
  readonly observer = createMetrics({ registry: this.registry, components: clusterComponents })
  groups: Group[] = []
  isUp = true
  /** What the state machines wait for before they apply a command. */
  gate: Promise<void> | undefined
  #journal: SharedJournal | undefined
  /** The values of each series, by minute. */
  readonly #series = new Map<string, string[]>()
  readonly #checks: object[] = []
  readonly #alertChecks: object[] = []
  #minute = -1

  /** Returns a node that has been healthy for two minutes. */
  static async start(): Promise<MonitoredNode> {
    const node = new MonitoredNode()
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => node.disk.clock.now())
    onTestFinished(() => {
      node.abort()
      clock.mockRestore()
    })
    await node.open()
    for (let round = 0; round < 2; round++) {
      await node.commit()
      await node.wait(1)
    }
    node.expect([], {})
    return node
  }

  async open(): Promise<void> {
    const { disk: fileSystem, failpoints, observer } = this
    const options = { create: true, segmentBytes: 2 ** 19, fileSystem, failpoints, observer }
    this.#journal = SharedJournal.open('/node', options)
    const machine = { apply: () => this.gate, save: () => [new Uint8Array()], load: () => undefined }
    this.groups = []
    for (let at = 0; at < logs; at++) {
      const storage = RaftStorage.openShared(this.#journal, `group-${at}`, { create: true })
      await storage.save({ hardState: { currentTerm: 1, votedFor: 1 } })
      const { snapshots } = storage
      const replica = await Replica.open<string, void>({
        log: raftLog(storage),
        snapshots,
        machine: { ...machine },
        observer,
      })
      replica.leaderChanged(true)
      this.groups.push({ storage, replica })
    }
  }

  abort(): void {
    for (const { replica } of this.groups) replica.abort()
    this.#journal?.abort()
  }

  /** Saves one entry in every log, without committing it. */
  async save(data: Uint8Array = new Uint8Array()): Promise<PromiseSettledResult<void>[]> {
    return Promise.allSettled(
      this.groups.map(({ storage }) =>
        storage.save({ entries: [{ index: storage.log.lastIndex + 1, term: 1, kind: 'command', data }] }),
      ),
    )
  }

  /** Commits one command in every group. Unless there is a gate, also waits until it is applied. */
  async commit(command = 'a'): Promise<void> {
    const applied = this.groups.map(({ replica }) => replica.propose(command).catch(() => undefined))
    for (const { storage, replica } of this.groups)
      replica.sendProposals((entry) =>
        replica.admit(entry, (data) => {
          storage.log.appendSync([{ index: storage.log.lastIndex + 1, term: 1, kind: 'command', data }])
          replica.committed(storage.log.lastIndex)
          return true
        }),
      )
    if (this.gate === undefined) await Promise.all(applied)
  }

  /** Makes every state machine hang on a committed command. Returns the function that lets them continue. */
  async hangMachines(): Promise<() => Promise<void>> {
    let release = () => {}
    this.gate = new Promise((resolve) => {
      release = resolve
    })
    await this.commit()
    return () => {
      this.gate = undefined
      release()
      return this.commit()
    }
  }

  async wait(minutes: number): Promise<void> {
    for (let count = 0; count < minutes; count++) {
      const minute = ++this.#minute
      this.disk.advanceTime(30_000)
      const text = this.isUp ? `up 1\n${await this.registry.metrics()}` : 'up 0'
      for (const [, name, labels = '', value] of text.matchAll(/^(\w+)(?:\{(.*)\})? (\S+)$/gm)) {
        const series = `${name}{${target},${labels}}`
        const values = this.#series.get(series) ?? Array(minute).fill('_')
        this.#series.set(series, [...values, Number(value).toFixed(3)])
      }
      for (const values of this.#series.values()) values[minute] ??= 'stale'
      this.disk.advanceTime(30_000)
    }
  }

  /** Expects exactly one instance of each of `alerts` to be firing now, and 0 in the other panels of the row. */
  expect(alerts: readonly string[], row: Partial<Record<(typeof firstRow)[number], number>>): void {
    const samples = alerts.map((name) => ({ labels: `{alertname="${name}"}`, value: 1 }))
    this.#check('count by (alertname) (ALERTS{alertstate="firing"})', samples)
    for (const title of firstRow) this.expectValue(`sum(${queryOf(title)}) or vector(0)`, row[title] ?? 0)
    // No panel of the storage may draw a line for each log. Those of the cluster show each replica's own lag.
    for (const query of storagePanels.flatMap(queriesOf)) this.#check(`count(${query}) > 5`, [])
    for (const query of panels.flatMap(queriesOf)) this.#check(`count(${query}) > ${logs}`, [])
  }

  expectValue(expr: string, value: number): void {
    this.#check(expr, [{ labels: '{}', value }])
  }

  expectText(
    alertname: string,
    labels: object,
    summary: string,
    description: string,
    page = 'metrics',
  ): void {
    const runbook_url = `docs/${page}.md#${alertname.toLowerCase()}`
    const exp_labels = { job: 'holdfast', instance: 'a', severity: 'critical', ...labels }
    const exp_alerts = [{ exp_labels, exp_annotations: { summary, description, runbook_url } }]
    this.#alertChecks.push({ alertname, eval_time: `${this.#minute}m`, exp_alerts })
  }

  /** Checks all expectations, and that no alert had a second instance at any time. */
  evaluate(): void {
    this.#check('count by (alertname, alertstate) (last_over_time(ALERTS[1h])) > 1', [])
    const path = join(temporaryDirectory(), 'test.yml')
    const unitTest = {
      interval: '1m',
      input_series: Array.from(this.#series, ([series, values]) => ({ series, values: values.join(' ') })),
      promql_expr_test: this.#checks,
      alert_rule_test: this.#alertChecks,
    }
    const rules = ['monitoring/storage.rules.yml', 'cluster/monitoring/cluster.rules.yml']
    const file = {
      rule_files: rules.map((name) => join(root, name)),
      group_eval_order: ['holdfast-storage', 'holdfast-cluster'],
      tests: [unitTest],
    }
    writeFileSync(path, JSON.stringify(file))
    const { status, stdout, stderr } = spawnSync('promtool', ['test', 'rules', path], { encoding: 'utf8' })
    expect(status, stdout + stderr).toBe(0)
  }

  #check(expr: string, samples: readonly object[]): void {
    this.#checks.push({ expr, eval_time: `${this.#minute}m`, exp_samples: samples })
  }
}

const affected = `affected: ${logs}, including /node#group-0.`

describe.skipIf(spawnSync('promtool', ['--version']).status !== 0)('with promtool and 100 logs', () => {
  test('a disk that hangs raises one alert, and none for the replicas that wait for it', async () => {
    const node = await MonitoredNode.start()
    const resume = await node.hangMachines()
    node.failpoints.arm('log.journal.flush', 'pause')
    const saved = node.save()
    await node.wait(7)
    node.expect(['HoldfastStalled'], { 'Stalled stores': logs })
    const description = `A commit has taken over 10 seconds. Stores ${affected}`
    node.expectText('HoldfastStalled', {}, 'A store on a has stalled', description)

    node.failpoints.disarm('log.journal.flush')
    await saved
    await resume()
    await node.wait(4)
    node.expect(['HoldfastStalled'], { 'Stalled stores': logs })
    await node.wait(6)
    node.expect([], {})
    node.evaluate()
  })

  test('state machines that hang raise one alert', async () => {
    const node = await MonitoredNode.start()
    const resume = await node.hangMachines()
    await node.wait(7)
    node.expect(['HoldfastReplicaStalled'], {})
    const description = `No committed entry has been applied for 5 minutes. Replicas ${affected}`
    node.expectText('HoldfastReplicaStalled', {}, 'A replica on a has stalled', description, 'alerts')

    await resume()
    await node.wait(1)
    node.expect([], {})
    node.evaluate()
  })

  test('a failed flush raises one alert, until the journal is open again', async () => {
    const node = await MonitoredNode.start()
    await node.hangMachines()
    node.failpoints.arm('log.journal.flush', '1*return(EIO)')
    await node.save()
    await node.wait(7)
    node.expect(['HoldfastStoreFailing'], { 'Failing stores': logs + 1 })

    node.abort()
    node.gate = undefined
    await node.open()
    await node.wait(2)
    node.expect([], {})
    node.evaluate()
  })

  test('a full disk raises one critical alert, and each warning once', async () => {
    const node = await MonitoredNode.start()
    node.disk.capacityBytes = 0
    for (let minute = 0; minute < 11; minute++) {
      await node.save(new Uint8Array(2 ** 16))
      await Promise.allSettled(node.groups.map(({ replica }) => replica.takeSnapshot()))
      await node.wait(1)
    }
    node.expect(['HoldfastStoreFailing', 'HoldfastSpaceLow', 'HoldfastSnapshotsFail'], {
      'Failing stores': logs,
    })
    node.expectText(
      'HoldfastSnapshotsFail',
      { severity: 'warning', reason: 'no_space' },
      'A snapshot or checkpoint on a failed (no_space)',
      `No attempt has succeeded since, so a log may grow until the disk is full. Stores ${affected}`,
    )

    node.disk.capacityBytes = 2 ** 34
    await node.wait(2)
    node.expect(['HoldfastSnapshotsFail'], {})
    await Promise.all(node.groups.map(({ replica }) => replica.takeSnapshot()))
    await node.wait(1)
    node.expect([], {})
    node.evaluate()
  })

  test('a damaged segment raises one alert, which outlasts a repair until the journal is forgotten', async () => {
    const node = await MonitoredNode.start()
    await node.commit('damaged')
    await node.commit('fills the segment'.repeat(500))
    const path = '/node/segment-0000000001'
    const bytes = readFileSync(new Path(path, node.disk))
    for (let at = bytes.indexOf('damaged'); at >= 0; at = bytes.indexOf('damaged', at + 1))
      node.disk.flipBit(path, at)
    for (const { storage } of node.groups) expect(() => storage.log.entries(3, 4)).toThrow('is corrupt')
    await node.wait(3)
    node.expect(['HoldfastCorruption'], { 'Corrupt stores': logs })
    const description = `Stored data failed an integrity check. Stores ${affected}`
    node.expectText('HoldfastCorruption', {}, 'Data on a is corrupt', description)

    node.isUp = false
    await node.wait(1)
    node.expectValue(`sum(${queryOf('Corrupt stores')})`, logs)
    node.isUp = true

    for (const { storage, replica } of node.groups) {
      replica.purge((await replica.takeSnapshot()).index)
      await storage.flush()
    }
    await node.wait(2)
    node.expect(['HoldfastCorruption'], { 'Corrupt stores': logs })
    node.abort()
    node.observer.forget('/node')
    await node.open()
    await node.wait(2)
    node.expect([], {})
    node.evaluate()
  })
})
