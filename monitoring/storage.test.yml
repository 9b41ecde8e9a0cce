# Run with `promtool test rules monitoring/storage.test.yml`.
# Checks that each alert fires when it should, and only then.
rule_files:
  - storage.rules.yml
evaluation_interval: 1m
tests:
  - name: raises one critical alert for a full disk under two logs that stay open
    interval: 1m
    input_series:
      - series: 'holdfast_failed{job="node", instance="a:1", log="orders", store="log"}'
        values: 0x30
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="append", reason="no_space"}'
        values: 1x20 61+60x9
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="save_hard_state", reason="no_space"}'
        values: 2x20 62+60x9
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="users", op="append", reason="no_space"}'
        values: 3x20 63+60x9
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 0x20 5e8x9
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="users"}'
        values: 0x20 5e8x9
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 0m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing", severity="critical"}'
            value: 1
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing", severity="critical"}'
            value: 1
          - labels: '{alertname="HoldfastSpaceLow", severity="warning"}'
            value: 1
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 23m
    alert_rule_test:
      - alertname: HoldfastStoreFailing
        eval_time: 15m
        exp_alerts:
          - exp_labels: { job: node, instance: "a:1", severity: critical }
            exp_annotations:
              summary: A store on a:1 is failing
              description: "Reads or writes fail, or the store is out of service. Last failure: append on orders (no_space)."
              runbook_url: docs/metrics.md#holdfaststorefailing
  - name: raises one critical alert for a process that exits on a full disk
    interval: 1m
    input_series:
      - series: 'up{job="node", instance="a:1"}'
        values: 1 1 0x30
      - series: 'holdfast_start_time_seconds{job="node", instance="a:1"}'
        values: 5 5 stale
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="append", reason="no_space"}'
        values: _ 3 stale
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing", severity="critical"}'
            value: 1
  - name: is silent for a small volume whose log grows and is compacted
    interval: 5m
    input_series:
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 50e6 49e6 51e6 50e6 49e6 51e6 50e6 49e6 51e6 50e6 49e6 51e6 50e6 49e6 51e6 50e6 49e6 51e6 50e6 49e6 51e6 50e6 49e6 51e6
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 20m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 110m
  - name: is silent for a new volume of 128 MiB whose store grows by 14 MiB
    interval: 1m
    input_series:
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 134217728-1048576x14 119537664x60
    promql_expr_test:
      - expr: count_over_time(ALERTS[70m])
        eval_time: 70m
  - name: warns almost four hours before a disk that has been filling for days is full
    interval: 5m
    input_series:
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 576e9-1e9x576
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 44h
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 44h15m
        exp_samples:
          - labels: '{alertname="HoldfastSpaceLow"}'
            value: 1
  - name: warns when most of the free space has gone, although the trend is flat again
    interval: 1m
    input_series:
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 10e9x10 5e8x400
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 10m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6h
        exp_samples:
          - labels: '{alertname="HoldfastSpaceLow", severity="warning"}'
            value: 1
  - name: fires for injected failures, but not for invalid calls
    interval: 1m
    input_series:
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="append", reason="invalid"}'
        values: 0x9
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="snapshot", reason="invalid"}'
        values: 0x9
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="append", reason="injected"}'
        values: _x5 0x4
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 3m
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing", severity="critical"}'
            value: 1
  - name: fires for a failed store until it is reopened
    interval: 1m
    input_series:
      - series: 'holdfast_failed{job="node", instance="a:1", log="orders", store="log"}'
        values: 0 0 1 1 0 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
  - name: fires for a store above 80% of its quota, but not for one without a quota
    interval: 1m
    input_series:
      - series: 'holdfast_state_used_bytes{job="node", instance="a:1", log="limited"}'
        values: 800 800 801 801 100
      - series: 'holdfast_state_quota_bytes{job="node", instance="a:1", log="limited"}'
        values: 1000x4
      - series: 'holdfast_state_used_bytes{job="node", instance="a:1", log="unlimited"}'
        values: 5000x4
      - series: 'holdfast_state_quota_bytes{job="node", instance="a:1", log="unlimited"}'
        values: 0x4
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
      - expr: count by (alertname, log) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="HoldfastQuotaAlmostFull", log="limited"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
  - name: fires for a single failure of any write operation before the first scrape
    interval: 15s
    input_series:
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="append", reason="io"}'
        values: 10+15x20
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="promise", reason="io"}'
        values: 10+15x20
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="trim", reason="io"}'
        values: 10+15x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 0
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
  - name: keeps showing a fatal failure that was scraped once, until a healthy process answers
    interval: 15s
    input_series:
      - series: 'up{job="node", instance="a:1"}'
        values: 1 1 0x237 1x20
      - series: 'holdfast_failed{job="node", instance="a:1", log="cluster-1", store="log"}'
        values: 0 1 stale _x237 0x20
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="cluster-1", op="read", reason="corrupt"}'
        values: _ 3 stale
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="cluster-1", op="open", reason="io"}'
        values: _ 3 stale
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing"}'
            value: 1
          - labels: '{alertname="HoldfastCorruption"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing"}'
            value: 1
          - labels: '{alertname="HoldfastCorruption"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 60m
  - name: does not revive a failure that had passed when the process went down
    interval: 1m
    input_series:
      - series: 'up{job="node", instance="a:1"}'
        values: 1x10 0x10
      - series: 'holdfast_failed{job="node", instance="a:1", log="cluster-1", store="log"}'
        values: 1 0x9 stale
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="cluster-1", op="append", reason="io"}'
        values: 0+60x10 stale
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
  - name: fires for one day after corruption
    interval: 1m
    input_series:
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="read", reason="corrupt"}'
        values: 0+60x1500
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12h
        exp_samples:
          - labels: '{alertname="HoldfastCorruption"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
  - name: fires for repeated snapshot failures until one succeeds
    interval: 1m
    input_series:
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="snapshot", reason="no_space"}'
        values: 0+60x360 0+60x360 stale
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10h
        exp_samples:
          - labels: '{alertname="HoldfastSnapshotsFail"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 13h
  - name: fires for a dead process only if it ran Holdfast
    interval: 1m
    input_series:
      - series: 'up{job="node", instance="a:1"}'
        values: 1 0x1500
      - series: 'up{job="other", instance="b:1"}'
        values: 1 0x1500
      - series: 'holdfast_start_time_seconds{job="node", instance="a:1", version="0.1.0"}'
        values: 5 stale
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="HoldfastUnreachable"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20h
        exp_samples:
          - labels: '{alertname="HoldfastUnreachable"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
  - name: fires for a target of a holdfast job that never came up
    interval: 1m
    input_series:
      - series: 'up{job="holdfast-orders", instance="a:1"}'
        values: 0x1500
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 25h
        exp_samples:
          - labels: '{alertname="HoldfastUnreachable"}'
            value: 1
  - name: fires for repeated restarts but not for a single one
    interval: 1m
    input_series:
      - series: 'holdfast_start_time_seconds{job="node", instance="a:1", version="0.1.0"}'
        values: 1 2x30
      - series: 'holdfast_start_time_seconds{job="node", instance="b:1", version="0.1.0"}'
        values: 1 1 2 3 4x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
        exp_samples:
          - labels: '{alertname="HoldfastRestarting"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
  - name: fires for a hung commit
    interval: 1m
    input_series:
      - series: 'holdfast_longest_commit_seconds{job="node", instance="a:1", log="orders"}'
        values: 0 9 45x4 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="HoldfastStalled"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
  - name: a failed log silences its own stall, but not that of another log
    interval: 1m
    input_series:
      - series: 'holdfast_failed{job="node", instance="a:1", log="orders", store="log"}'
        values: 1x3 stale
      - series: 'holdfast_longest_commit_seconds{job="node", instance="a:1", log="orders"}'
        values: 45x3 stale
      - series: 'holdfast_longest_commit_seconds{job="node", instance="a:1", log="users"}'
        values: 45x3 0x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing"}'
            value: 1
          - labels: '{alertname="HoldfastStalled"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
    alert_rule_test:
      - alertname: HoldfastStalled
        eval_time: 2m
        exp_alerts:
          - exp_labels: { job: node, instance: "a:1", severity: critical }
            exp_annotations:
              summary: A store on a:1 has stalled
              description: "A commit has taken over 10 seconds. Stores affected: 1, including users."
              runbook_url: docs/metrics.md#holdfaststalled
  - name: fires when 10% of commits take one second
    interval: 1m
    input_series:
      - series: 'holdfast_commit_duration_seconds_bucket{job="node", instance="a:1", le="0.25"}'
        values: 0+90x30
      - series: 'holdfast_commit_duration_seconds_bucket{job="node", instance="a:1", le="0.5"}'
        values: 0+90x30
      - series: 'holdfast_commit_duration_seconds_bucket{job="node", instance="a:1", le="1"}'
        values: 0+100x30
      - series: 'holdfast_commit_duration_seconds_bucket{job="node", instance="a:1", le="+Inf"}'
        values: 0+100x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - labels: '{alertname="HoldfastCommitSlow"}'
            value: 1
  - name: does not fire when 10% of commits take 250 ms
    interval: 1m
    input_series:
      - series: 'holdfast_commit_duration_seconds_bucket{job="node", instance="a:1", le="0.1"}'
        values: 0+90x30
      - series: 'holdfast_commit_duration_seconds_bucket{job="node", instance="a:1", le="0.25"}'
        values: 0+100x30
      - series: 'holdfast_commit_duration_seconds_bucket{job="node", instance="a:1", le="+Inf"}'
        values: 0+100x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
  - name: fires when the file system fills at 1 GB per minute
    interval: 1m
    input_series:
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 200e9-1e9x120
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 105m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 110m
        exp_samples:
          - labels: '{alertname="HoldfastSpaceLow"}'
            value: 1
  - name: a store that was forgotten does not alert again when its process is down later
    interval: 1m
    input_series:
      - series: 'holdfast_failed{job="holdfast", instance="a", log="gone", store="log"}'
        values: 1x3 stale
      - series: 'holdfast_last_failure_age_seconds{job="holdfast", instance="a", log="gone", op="read", reason="corrupt"}'
        values: 1x3 stale
      - series: 'up{job="holdfast", instance="a"}'
        values: 1x29 0x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - { labels: '{alertname="HoldfastStoreFailing"}', value: 1 }
          - { labels: '{alertname="HoldfastCorruption"}', value: 1 }
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 33m
        exp_samples:
          - { labels: '{alertname="HoldfastUnreachable"}', value: 1 }
  - name: the query in docs/metrics.md fires for five minutes after a single failure, despite a failed scrape
    interval: 1m
    input_series:
      - series: 'holdfast_failures_total{reason="io"}'
        values: 0x9 1x9 stale 1x10
      - series: 'holdfast_failures_total{reason="no_space"}'
        values: 0x19 stale 0x10
    promql_expr_test:
      - expr: &failures >-
          count by (reason) (increase(holdfast_failures_total[5m]) > 0)
        eval_time: 9m
        exp_samples: []
      - expr: *failures
        eval_time: 12m
        exp_samples:
          - { labels: '{reason="io"}', value: 1 }
      - expr: *failures
        eval_time: 16m
        exp_samples: []
      - expr: *failures
        eval_time: 23m
        exp_samples: []
