# Prometheus alerts for every process that opens a Holdfast store, with the default metric prefix. Prefix each
# runbook_url with the location of your copy of the documentation.
#
# Scrape at least every 30 seconds. The windows of one minute bridge the moments in which a failing store has
# just been reopened or its process is restarting. The clauses with `up == 0` keep a failure visible for as
# long as its process is down. They read the rule's own last result, because the last sample of a series may be
# that of a store which has since been forgotten.
#
# One fault of a disk or a shared journal affects many logs, so each alert about it fires once per process. The
# recording rules keep the label `log`. A log that is failing does not also count as stalled.
groups:
  - name: holdfast-storage
    rules:
      # Uses the age because increase() misses failures that precede the first scrape of a series.
      # Each kind of write has its own `op`, so the selector lists the operations that have other alerts,
      # here or in the rules of holdfast-cluster.
      - record: holdfast:failing
        expr: |
          group without (store, op, reason) (
            max_over_time(holdfast_failed[1m]) > 0
            or min_over_time(holdfast_last_failure_age_seconds{op!~"snapshot|install|checkpoint|replica_control_record|task", reason!~"invalid|corrupt"}[1m]) < 60
            or (holdfast:failing and on (job, instance) up == 0)
          )

      # One alert per process, because one full disk fails several operations of several stores.
      - alert: HoldfastStoreFailing
        expr: group without (log) (holdfast:failing)
        labels:
          severity: critical
        annotations:
          summary: A store on {{ $labels.instance }} is failing
          description: >-
            Reads or writes fail, or the store is out of service.
            {{- range printf `bottomk(1, holdfast_last_failure_age_seconds{job=%q, instance=%q, op!="task", reason!="invalid"})` $labels.job $labels.instance | query }}
            Last failure: {{ .Labels.op }} on {{ .Labels.log }} ({{ .Labels.reason }}).
            {{- end }}
          runbook_url: docs/metrics.md#holdfaststorefailing

      - record: holdfast:corrupt
        expr: |
          group without () (
            min_over_time(holdfast_last_failure_age_seconds{reason="corrupt"}[1m]) < 86400
            or (holdfast:corrupt and on (job, instance) up == 0)
          )

      - alert: HoldfastCorruption
        expr: count without (log) (group without (op, reason) (holdfast:corrupt))
        labels:
          severity: critical
        annotations:
          summary: Data on {{ $labels.instance }} is corrupt
          description: >-
            Stored data failed an integrity check. Stores affected: {{ $value }}
            {{- with printf `holdfast:corrupt{job=%q, instance=%q}` $labels.job $labels.instance | query }},
            including {{ . | sortByLabel "log" | first | label "log" }}
            {{- end }}.
          runbook_url: docs/metrics.md#holdfastcorruption

      - record: holdfast:stalled
        expr: holdfast_longest_commit_seconds > 10 unless on (job, instance, log) holdfast:failing

      - alert: HoldfastStalled
        expr: count without (log) (holdfast:stalled)
        labels:
          severity: critical
        annotations:
          summary: A store on {{ $labels.instance }} has stalled
          description: >-
            A commit has taken over 10 seconds. Stores affected: {{ $value }}
            {{- with printf `holdfast:stalled{job=%q, instance=%q}` $labels.job $labels.instance | query }},
            including {{ . | sortByLabel "log" | first | label "log" }}
            {{- end }}.
          runbook_url: docs/metrics.md#holdfaststalled

      # A target that never came up has no series of ours, so only the name of its job identifies it.
      - alert: HoldfastUnreachable
        expr: |
          (up{job=~"holdfast.*"} == 0 or (up == 0 and on (job, instance) max_over_time(holdfast_start_time_seconds[1d])))
          unless on (job, instance) ALERTS{alertname="HoldfastStoreFailing"}
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The Holdfast process on {{ $labels.instance }} is not responding
          description: The process has not started or has exited, or its event loop is blocked on disk I/O.
          runbook_url: docs/metrics.md#holdfastunreachable

      - alert: HoldfastRestarting
        expr: changes(holdfast_start_time_seconds[15m]) > 2
        labels:
          severity: warning
        annotations:
          summary: The Holdfast process on {{ $labels.instance }} is restarting repeatedly
          description: It has restarted {{ $value }} times in 15 minutes.
          runbook_url: docs/metrics.md#holdfastrestarting

      # Has no threshold in bytes, which a small volume would always be below. A shared journal or an LMDB
      # environment has one series, so a new group does not start a forecast without history. The forecast
      # counts only once half of the space has gone, because a new store grows quickly until its first compaction.
      - alert: HoldfastSpaceLow
        expr: |
          min without (log) (
            holdfast_filesystem_avail_bytes <= 0.1 * max_over_time(holdfast_filesystem_avail_bytes[1d])
            or (
              holdfast_filesystem_avail_bytes <= 0.5 * max_over_time(holdfast_filesystem_avail_bytes[1d])
              and predict_linear(holdfast_filesystem_avail_bytes[4h], 4 * 3600) < 0
            )
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A disk of {{ $labels.instance }} is filling up
          description: "Available space is {{ $value | humanize1024 }}B."
          runbook_url: docs/metrics.md#holdfastspacelow

      - record: holdfast:snapshots_failing
        expr: |
          group without (op) (
            holdfast_last_failure_age_seconds{op=~"snapshot|install|checkpoint|replica_control_record", reason!~"invalid|corrupt"} < 86400
          )

      - alert: HoldfastSnapshotsFail
        expr: count without (log) (holdfast:snapshots_failing)
        labels:
          severity: warning
        annotations:
          summary: A snapshot or checkpoint on {{ $labels.instance }} failed ({{ $labels.reason }})
          description: >-
            No attempt has succeeded since, so a log may grow until the disk is full. Stores affected: {{ $value }}
            {{- with printf `holdfast:snapshots_failing{job=%q, instance=%q, reason=%q}` $labels.job $labels.instance $labels.reason | query }},
            including {{ . | sortByLabel "log" | first | label "log" }}
            {{- end }}.
          runbook_url: docs/metrics.md#holdfastsnapshotsfail

      - alert: HoldfastCommitSlow
        expr: histogram_quantile(0.99, rate(holdfast_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Commits on {{ $labels.instance }} are slow
          description: The p99 commit latency is {{ $value | humanizeDuration }}.
          runbook_url: docs/metrics.md#holdfastcommitslow

      # One alert per store, because each has a quota of its own.
      - alert: HoldfastQuotaAlmostFull
        expr: holdfast_state_used_bytes / (holdfast_state_quota_bytes > 0) > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The key-value store {{ $labels.log }} on {{ $labels.instance }} is close to its quota
          description: It uses {{ $value | humanizePercentage }} of it. Writes that would exceed it are refused.
          runbook_url: docs/metrics.md#holdfastquotaalmostfull
