# Run with `promtool test rules cluster/monitoring/cluster.test.yml`.
# Checks that each alert fires when it should, and only then.
rule_files:
  - ../../monitoring/storage.rules.yml
  - cluster.rules.yml
evaluation_interval: 1m
tests:
  - name: raises one critical alert, without a gap, for a member that keeps reopening a full disk
    interval: 15s
    input_series:
      - series: 'holdfast_failed{job="node", instance="a:1", log="cluster-1", store="log"}'
        values: 0 1 1 1 0 1 1 0 0 1x70 0x20
      - series: 'holdfast_failed{job="node", instance="a:1", log="cluster-1", store="member"}'
        values: 0 1 1 1 0 1 1 0 0 1x70 0x20
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="cluster-1", op="append", reason="no_space"}'
        values: _ 5x78 20+15x20
      - series: 'holdfast_last_failure_age_seconds{job="node", instance="a:1", log="cluster-1", op="open", reason="no_space"}'
        values: _ 2x78 17+15x20
      - series: 'holdfast_filesystem_avail_bytes{job="node", instance="a:1", log="cluster-1"}'
        values: 5e8 0x78 5e8x20
      - series: 'holdfast_member_leader{job="node", instance="a:1", log="cluster-1"}'
        values: 2 0x78 2x20
      - series: 'holdfast_member_ready{job="node", instance="a:1", log="cluster-1"}'
        values: 1 0x78 1x20
      - series: 'holdfast_member_stalled{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x78 0x20
      - series: 'holdfast_member_unreachable_peers{job="node", instance="a:1", log="cluster-1"}'
        values: 0 2x78 0x20
      - series: 'holdfast_member_unreachable_peers{job="node", instance="b:1", log="cluster-2"}'
        values: 0 1x78 0x20
      - series: 'holdfast_replica_lag_entries{job="node", instance="a:1", log="cluster-1"}'
        values: 0 5x78 0x20
      - series: 'holdfast_replica_applied_index{job="node", instance="a:1", log="cluster-1"}'
        values: 7x100
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - labels: '{alertname="HoldfastStoreFailing", severity="critical"}'
            value: 1
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 2m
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
          - labels: '{alertname="HoldfastRedundancyLow", severity="warning"}'
            value: 1
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 23m
  - name: raises one critical alert for a member whose disk hangs
    interval: 1m
    input_series:
      - series: 'holdfast_longest_commit_seconds{job="node", instance="a:1", log="cluster-1"}'
        values: 0+60x9
      - series: 'holdfast_member_stalled{job="node", instance="a:1", log="cluster-1"}'
        values: 0 1x8
    promql_expr_test:
      - expr: count by (alertname, severity) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - labels: '{alertname="HoldfastStalled", severity="critical"}'
            value: 1
  - name: a stalled log or replica silences its own member, but not another in the same process
    interval: 1m
    input_series:
      - series: 'holdfast_longest_commit_seconds{job="node", instance="a:1", log="disk"}'
        values: 0+60x9
      - series: 'holdfast_member_stalled{job="node", instance="a:1", log="disk"}'
        values: 1x9
      - series: 'holdfast_replica_lag_entries{job="node", instance="a:1", log="machine"}'
        values: 5x9
      - series: 'holdfast_replica_applied_index{job="node", instance="a:1", log="machine"}'
        values: 7x9
      - series: 'holdfast_member_stalled{job="node", instance="a:1", log="machine"}'
        values: 1x9
      - series: 'holdfast_member_leader{job="node", instance="a:1", log="partitioned"}'
        values: 0x9
      - series: 'holdfast_member_ready{job="node", instance="a:1", log="disk"}'
        values: 0x9
      - series: 'holdfast_member_ready{job="node", instance="a:1", log="machine"}'
        values: 0x9
      - series: 'holdfast_member_ready{job="node", instance="a:1", log="partitioned"}'
        values: 0x9
    promql_expr_test:
      - expr: count by (alertname, log) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="HoldfastStalled"}', value: 1 }
          - { labels: '{alertname="HoldfastReplicaStalled"}', value: 1 }
          - { labels: '{alertname="HoldfastMemberUnavailable", log="partitioned"}', value: 1 }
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
          - labels: '{alertname="HoldfastMemberUnavailable"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 15m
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
  - name: fires from two weeks before a certificate expires until it is renewed
    interval: 1m
    input_series:
      - series: 'holdfast_member_certificate_expiry_seconds{job="node", instance="a:1", log="cluster-1"}'
        values: 1209750x5 9e6x3
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 2m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - labels: '{alertname="HoldfastCertificateExpiring"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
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
          - labels: '{alertname="HoldfastMemberUnavailable"}'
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
          - labels: '{alertname="HoldfastRedundancyLow"}'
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
  - name: fires for a lagging member but not for one that catches up
    interval: 1m
    input_series:
      - series: 'holdfast_follower_lag_entries{job="node", instance="a:1", log="cluster-1", member="2"}'
        values: 90000-45000x2 0x11
      - series: 'holdfast_follower_lag_entries{job="node", instance="a:1", log="cluster-1", member="3"}'
        values: 0+500x10 0
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{alertname="HoldfastRedundancyLow"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 11m
  - name: raises one alert on the leader for a stopped peer, which is also behind
    interval: 1m
    input_series:
      - series: 'holdfast_member_unreachable_peers{job="node", instance="a:1", log="cluster-1"}'
        values: 1x10
      - series: 'holdfast_follower_lag_entries{job="node", instance="a:1", log="cluster-1", member="3"}'
        values: 0+5000x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 9m
        exp_samples:
          - labels: '{alertname="HoldfastRedundancyLow"}'
            value: 1
  - name: fires only while a member has been catching up for long, also across an election
    interval: 1m
    input_series:
      - series: 'holdfast_member_ready{job="node", instance="a:1", log="cluster-1"}'
        values: 1 0x6 1
      - series: 'holdfast_member_leader{job="node", instance="a:1", log="cluster-1"}'
        values: 2x3 0 3x3
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - labels: '{alertname="HoldfastMemberNotReady"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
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
          - labels: '{alertname="HoldfastReplicaStalled"}'
            value: 1
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 23m
