# Run with `promtool test rules monitoring/holdfast.test.yml`.
# Checks that each alert fires when it should, and only then.
rule_files:
  - holdfast.rules.yml
evaluation_interval: 1m
tests:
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
          - labels: '{alertname="HoldfastStoreFailed"}'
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
  - name: fires once and without a gap for a member that keeps reopening a full disk
    interval: 15s
    input_series:
      - series: 'holdfast_failed{job="node", instance="a:1", log="cluster-1", store="log"}'
        values: 0 1 1 1 0 1 1 0 0 1x30 0x20
      - series: 'holdfast_failed{job="node", instance="a:1", log="cluster-1", store="member"}'
        values: 0 1 1 1 0 1 1 0 0 1x30 0x20
      - series: 'holdfast_member_leader{job="node", instance="a:1", log="cluster-1"}'
        values: 2 0x38 2x20
      - series: 'holdfast_member_stalled{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x38 0x20
      - series: 'holdfast_member_unreachable_peers{job="node", instance="a:1", log="cluster-1"}'
        values: 0 2x38 0x20
      - series: 'holdfast_replica_lag_entries{job="node", instance="a:1", log="cluster-1"}'
        values: 0 5x38 0x20
      - series: 'holdfast_replica_applied_index{job="node", instance="a:1", log="cluster-1"}'
        values: 7x60
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailed"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailed"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailed"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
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
          - labels: '{alertname="HoldfastReadsOrWritesFail"}'
            value: 3
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="HoldfastReadsOrWritesFail"}'
            value: 3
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
          - labels: '{alertname="HoldfastStoreFailed"}'
            value: 1
          - labels: '{alertname="HoldfastCorruption"}'
            value: 1
          - labels: '{alertname="HoldfastReadsOrWritesFail"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailed"}'
            value: 1
          - labels: '{alertname="HoldfastCorruption"}'
            value: 1
          - labels: '{alertname="HoldfastReadsOrWritesFail"}'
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
  - name: fires while a leader task keeps failing
    interval: 15s
    input_series:
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="cluster-1", op="task", reason="other"}'
        values: 1 9 24 9 24 9 24 9+15x20
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 0
        exp_samples:
          - labels: '{alertname="HoldfastLeaderTaskFails"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - labels: '{alertname="HoldfastLeaderTaskFails"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
  - name: ignores injected failures and invalid calls
    interval: 1m
    input_series:
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="write", reason="injected"}'
        values: 0x5
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="orders", op="snapshot", reason="invalid"}'
        values: 0x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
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
          - labels: '{alertname="HoldfastCommitHung"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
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
  - name: fires with 512 MiB of free space
    interval: 1m
    input_series:
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 536870912x30
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - labels: '{alertname="HoldfastSpaceLow"}'
            value: 1
  - name: fires when the file system fills at 1 GB per minute
    interval: 1m
    input_series:
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="orders"}'
        values: 200e9-1e9x100
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - labels: '{alertname="HoldfastSpacePredictedFull"}'
            value: 1
  - name: fires for a prolonged loss of the leader but not for an election
    interval: 1m
    input_series:
      - series: 'holdfast_member_leader{job="node", instance="a:1", log="cluster-1"}'
        values: 2 0 3x8 0x3 1
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - labels: '{alertname="HoldfastNoLeader"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
  - name: fires while a member is being repaired
    interval: 1m
    input_series:
      - series: 'holdfast_member_repairing{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x2 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 0m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="HoldfastMemberRepaired"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
  - name: fires for an hour after a repair that preceded the first scrape
    interval: 1m
    input_series:
      - series: 'holdfast_repairs_total{job="node", instance="a:1", log="cluster-1"}'
        values: 1x70
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 59m
        exp_samples:
          - labels: '{alertname="HoldfastMemberRepaired"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 61m
  - name: fires only while the states have differed for long
    interval: 1m
    input_series:
      - series: 'holdfast_member_state_disputed{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x2 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="HoldfastStateDisputed"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
  - name: fires only while a clock has been wrong for long
    interval: 1m
    input_series:
      - series: 'holdfast_member_clock_skew_seconds{job="node", instance="a:1", log="cluster-1"}'
        values: 1 60x6 1
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - labels: '{alertname="HoldfastClockSkew"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
  - name: fires only while a member has stalled for long
    interval: 1m
    input_series:
      - series: 'holdfast_member_stalled{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x2 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="HoldfastMemberStalled"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
  - name: fires only while a member cannot reach a peer for long
    interval: 1m
    input_series:
      - series: 'holdfast_member_unreachable_peers{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x6 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - labels: '{alertname="HoldfastPeerUnreachable"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
  - name: fires only while a member rejects a peer for long
    interval: 1m
    input_series:
      - series: 'holdfast_member_rejected_peers{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x2 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 1m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="HoldfastPeerRejected"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 4m
  - name: fires only while a member has a learner that is not catching up for long
    interval: 1m
    input_series:
      - series: 'holdfast_member_learners{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x31 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 32m
        exp_samples:
          - labels: '{alertname="HoldfastLearnerStuck"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 33m
  - name: fires for a lagging member but not for one that catches up
    interval: 1m
    input_series:
      - series: 'holdfast_follower_lag_entries{job="node", instance="a:1", log="cluster-1", member="2"}'
        values: 90000-30000x3 0x10
      - series: 'holdfast_follower_lag_entries{job="node", instance="a:1", log="cluster-1", member="3"}'
        values: 0+500x10 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
      - expr: count by (alertname, member) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{alertname="HoldfastMemberBehind", member="3"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
  - name: fires while failpoints remain armed
    interval: 1m
    input_series:
      - series: 'holdfast_failpoints_armed{job="node", instance="a:1"}'
        values: 0 2x9 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - labels: '{alertname="HoldfastFailpointsArmed"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
  - name: fires for a machine that hangs but not for one that is busy
    interval: 1m
    input_series:
      - series: 'holdfast_replica_lag_entries{job="node", instance="a:1", log="cluster-1"}'
        values: 50x30
      - series: 'holdfast_replica_applied_index{job="node", instance="a:1", log="cluster-1"}'
        values: 0+100x10 1000x9 1100+100x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 10m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 17m
        exp_samples:
          - labels: '{alertname="HoldfastApplyStuck"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 23m
  - name: fires for an upgrade that does not finish within an hour
    interval: 1m
    input_series:
      - series: 'holdfast_machine_supported_version{job="node", instance="a:1", log="cluster-1"}'
        values: 2x80
      - series: 'holdfast_machine_version{job="node", instance="a:1", log="cluster-1"}'
        values: 1x70 2x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 50m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 65m
        exp_samples:
          - labels: '{alertname="HoldfastUpgradeStuck"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 75m
