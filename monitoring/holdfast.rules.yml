# Prometheus alerts for Holdfast's metrics with the default prefix. Load this file with `rule_files`, and
# prefix each runbook_url with the location of your copy of the documentation.
#
# Scrape at least every 30 seconds. The windows of one minute bridge the moments in which a failing store has
# just been reopened or its process is restarting. The clauses with `up == 0` keep a failure visible for up to
# a day after its process has exited. Alerts about a member's symptoms are silent while its store has failed.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastStoreFailed
        expr: |
          max without (store) (
            max_over_time(holdfast_failed[1m]) > 0
            or (last_over_time(holdfast_failed[1d]) > 0 and on (job, instance) up == 0)
          )
        labels:
          severity: critical
        annotations:
          summary: Store {{ $labels.log }} on {{ $labels.instance }} is out of service
          description: It has failed and rejects all operations, or it could not be opened.
          runbook_url: docs/operate.md#holdfaststorefailed

      # Uses the age because increase() misses failures that precede the first scrape of a series.
      # Each kind of write has its own `op`, so the selector lists the operations that have other alerts.
      - alert: HoldfastReadsOrWritesFail
        expr: |
          min_over_time(holdfast_last_failure_age_seconds{op!~"snapshot|install|checkpoint|replica_control_record|task", reason!~"injected|invalid|corrupt"}[1m]) < 60
          or (
            last_over_time(holdfast_last_failure_age_seconds{op!~"snapshot|install|checkpoint|replica_control_record|task", reason!~"injected|invalid|corrupt"}[1d]) < 300
            and on (job, instance) up == 0
          )
        labels:
          severity: critical
        annotations:
          summary: "Log {{ $labels.log }} on {{ $labels.instance }}: {{ $labels.op }} failed ({{ $labels.reason }})"
          description: It failed in the last 2 minutes, or shortly before the process went down.
          runbook_url: docs/operate.md#holdfastreadsorwritesfail

      - alert: HoldfastCorruption
        expr: |
          min_over_time(holdfast_last_failure_age_seconds{reason="corrupt"}[1m]) < 86400
          or (last_over_time(holdfast_last_failure_age_seconds{reason="corrupt"}[1d]) < 86400 and on (job, instance) up == 0)
        labels:
          severity: critical
        annotations:
          summary: Data of {{ $labels.log }} on {{ $labels.instance }} is corrupt
          description: Stored data failed an integrity check, or a member's state has diverged.
          runbook_url: docs/operate.md#holdfastcorruption

      # Does not use increase(), which misses a repair that precedes the first scrape.
      - alert: HoldfastMemberRepaired
        expr: |
          holdfast_member_repairing > 0
          or (holdfast_repairs_total > 0 unless holdfast_repairs_total == holdfast_repairs_total offset 1h)
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} had to repair its store
          description: It is replacing damaged data with a peer's snapshot, or did so in the last hour.
          runbook_url: docs/operate.md#holdfastmemberrepaired

      - alert: HoldfastStateDisputed
        expr: holdfast_member_state_disputed > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The state of {{ $labels.log }} on {{ $labels.instance }} differs from a peer's
          description: No majority agrees on a checksum, so all members keep serving, and may answer differently.
          runbook_url: docs/operate.md#holdfaststatedisputed

      - alert: HoldfastClockSkew
        expr: holdfast_member_clock_skew_seconds > 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The clock of {{ $labels.log }} on {{ $labels.instance }} differs from its peers'
          description: It is {{ $value | humanizeDuration }} away from the time that the majority has reached.
          runbook_url: docs/operate.md#holdfastclockskew

      - alert: HoldfastSnapshotsFail
        expr: holdfast_last_failure_age_seconds{op=~"snapshot|install|checkpoint|replica_control_record", reason!~"injected|invalid|corrupt"} < 86400
        labels:
          severity: warning
        annotations:
          summary: "Log {{ $labels.log }} on {{ $labels.instance }}: {{ $labels.op }} failed ({{ $labels.reason }})"
          description: No attempt has succeeded since. The log may grow until the disk is full.
          runbook_url: docs/operate.md#holdfastsnapshotsfail

      - alert: HoldfastLeaderTaskFails
        expr: min without (reason) (min_over_time(holdfast_last_failure_age_seconds{op="task"}[1m])) < 60
        labels:
          severity: warning
        annotations:
          summary: A leader task of {{ $labels.log }} on {{ $labels.instance }} failed
          description: It threw in the last 2 minutes. The member restarts it with backoff.
          runbook_url: docs/operate.md#holdfastleadertaskfails

      - alert: HoldfastApplyStuck
        expr: |
          holdfast_replica_lag_entries > 0 and changes(holdfast_replica_applied_index[2m]) == 0
          unless on (job, instance, log) max_over_time(holdfast_failed[1m]) > 0
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: The state machine of {{ $labels.log }} on {{ $labels.instance }} makes no progress
          description: "{{ $value }} committed entries are waiting to be applied."
          runbook_url: docs/operate.md#holdfastapplystuck

      - alert: HoldfastUpgradeStuck
        expr: holdfast_machine_supported_version > holdfast_machine_version
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Machine version {{ $value }} of {{ $labels.log }} on {{ $labels.instance }} is not in force
          description: Another member is stopped or still runs older code.
          runbook_url: docs/operate.md#holdfastupgradestuck

      - alert: HoldfastUnreachable
        expr: up == 0 and on (job, instance) max_over_time(holdfast_start_time_seconds[1d])
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The Holdfast process on {{ $labels.instance }} is not responding
          description: The process has exited, or its event loop is blocked on disk I/O.
          runbook_url: docs/operate.md#holdfastunreachable

      - alert: HoldfastRestarting
        expr: changes(holdfast_start_time_seconds[15m]) > 2
        labels:
          severity: warning
        annotations:
          summary: The Holdfast process on {{ $labels.instance }} is restarting repeatedly
          description: It has restarted {{ $value }} times in 15 minutes.
          runbook_url: docs/operate.md#holdfastrestarting

      - alert: HoldfastCommitHung
        expr: holdfast_longest_commit_seconds > 10
        labels:
          severity: critical
        annotations:
          summary: A commit to log {{ $labels.log }} on {{ $labels.instance }} hung
          description: The longest recent or pending commit has taken {{ $value | humanizeDuration }}.
          runbook_url: docs/operate.md#holdfastcommithung

      - alert: HoldfastCommitSlow
        expr: histogram_quantile(0.99, rate(holdfast_commit_duration_seconds_bucket[5m])) > 0.5
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Commits on {{ $labels.instance }} are slow
          description: The p99 commit latency is {{ $value | humanizeDuration }}.
          runbook_url: docs/operate.md#holdfastcommitslow

      - alert: HoldfastSpaceLow
        expr: holdfast_filesystem_avail_bytes < 1e9
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The file system of log {{ $labels.log }} on {{ $labels.instance }} is almost full
          description: "Available space is {{ $value | humanize1024 }}B."
          runbook_url: docs/operate.md#holdfastspacelow

      - alert: HoldfastSpacePredictedFull
        expr: predict_linear(holdfast_filesystem_avail_bytes[4h], 4 * 3600) < 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The file system of log {{ $labels.log }} on {{ $labels.instance }} will be full within 4 hours
          description: This is extrapolated from the free space over the last 4 hours.
          runbook_url: docs/operate.md#holdfastspacepredictedfull

      - alert: HoldfastQuotaAlmostFull
        expr: holdfast_state_used_bytes / (holdfast_state_quota_bytes > 0) > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: The key-value store {{ $labels.log }} on {{ $labels.instance }} is close to its quota
          description: It uses {{ $value | humanizePercentage }} of it. Writes that would exceed it are refused.
          runbook_url: docs/operate.md#holdfastquotaalmostfull

      - alert: HoldfastNoLeader
        expr: |
          holdfast_member_leader == 0
          unless on (job, instance, log) max_over_time(holdfast_failed[1m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} has no leader
          description: It cannot serve reads or writes.
          runbook_url: docs/operate.md#holdfastnoleader

      - alert: HoldfastMemberStalled
        expr: |
          holdfast_member_stalled > 0
          unless on (job, instance, log) max_over_time(holdfast_failed[1m]) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} has stalled
          description: Its disk or state machine makes no progress, so requests to it time out.
          runbook_url: docs/operate.md#holdfastmemberstalled

      - alert: HoldfastPeerUnreachable
        expr: |
          holdfast_member_unreachable_peers > 0
          unless on (job, instance, log) max_over_time(holdfast_failed[1m]) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} cannot reach a peer
          description: The cluster may not tolerate the loss of another member.
          runbook_url: docs/operate.md#holdfastpeerunreachable

      - alert: HoldfastPeerRejected
        expr: holdfast_member_rejected_peers > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} rejects a peer
          description: A process with the wrong store or member list is running, and may be serving clients.
          runbook_url: docs/operate.md#holdfastpeerrejected

      - alert: HoldfastLearnerStuck
        expr: holdfast_member_learners > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} has a learner that is not catching up
          description: A member was added 30 minutes ago and still does not vote.
          runbook_url: docs/operate.md#holdfastlearnerstuck

      - alert: HoldfastMemberBehind
        expr: holdfast_follower_lag_entries > 1000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Member {{ $labels.member }} is behind its leader, {{ $labels.log }}"
          description: It lags by {{ $value }} entries. The cluster may not tolerate the loss of another member.
          runbook_url: docs/operate.md#holdfastmemberbehind

      - alert: HoldfastFailpointsArmed
        expr: holdfast_failpoints_armed > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} failpoints are armed on {{ $labels.instance }}"
          description: Fault injection was enabled through FAILPOINTS or by application code.
          runbook_url: docs/operate.md#holdfastfailpointsarmed
