# Prometheus alerts for the members of a Holdfast cluster. Load Holdfast's storage.rules.yml too: it covers their disks
# and processes, and its alerts silence the symptoms here. Those alerts have no label `log`, so the rules below match
# its recording rules instead.
groups:
  - name: holdfast-cluster
    rules:
      # The offset excludes a replica that has existed for less than the window.
      - record: holdfast:replica_stalled
        expr: |
          (
            min_over_time(holdfast_replica_lag_entries[5m]) > 0
            and changes(holdfast_replica_applied_index[5m]) == 0
            and holdfast_replica_applied_index == holdfast_replica_applied_index offset 5m
          )
          unless on (job, instance, log) (holdfast:failing or holdfast:stalled)

      # One alert per process, because the replicas of a shared journal can all wait for the same resource.
      - alert: HoldfastReplicaStalled
        expr: count without (log) (holdfast:replica_stalled)
        labels:
          severity: critical
        annotations:
          summary: A replica on {{ $labels.instance }} has stalled
          description: >-
            No committed entry has been applied for 5 minutes. Replicas affected: {{ $value }}
            {{- with printf `holdfast:replica_stalled{job=%q, instance=%q}` $labels.job $labels.instance | query }},
            including {{ . | sortByLabel "log" | first | label "log" }}
            {{- end }}.
          runbook_url: docs/alerts.md#holdfastreplicastalled

      - alert: HoldfastMemberUnavailable
        expr: |
          (holdfast_member_leader == 0 or holdfast_member_stalled > 0)
          unless on (job, instance, log) (holdfast:failing or holdfast:stalled or holdfast:replica_stalled)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} cannot serve requests
          description: It has no leader, or its disk or state machine makes no progress.
          runbook_url: docs/alerts.md#holdfastmemberunavailable

      - alert: HoldfastStateDisputed
        expr: holdfast_member_state_disputed > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The state of {{ $labels.log }} on {{ $labels.instance }} differs from a peer's
          description: No majority agrees on a checksum, so all members keep serving, and may answer differently.
          runbook_url: docs/alerts.md#holdfaststatedisputed

      - alert: HoldfastPeerRejected
        expr: holdfast_member_rejected_peers > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} rejects a peer
          description: A process with the wrong store or member list is running, and may be serving clients.
          runbook_url: docs/alerts.md#holdfastpeerrejected

      # In a quiet cluster, such a member lags by too few entries for the next alert.
      - alert: HoldfastMemberNotReady
        expr: |
          holdfast_member_ready == 0
          unless on (job, instance, log) (
            holdfast:failing or holdfast:stalled or holdfast:replica_stalled
            or ALERTS{alertname="HoldfastMemberUnavailable", alertstate="firing"}
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} has not caught up for 5 minutes
          description: Its calls may time out, and the cluster may not tolerate the loss of another member.
          runbook_url: docs/alerts.md#holdfastmembernotready

      # One alert per member, although a stopped peer is both unreachable and behind.
      - alert: HoldfastRedundancyLow
        expr: |
          group without (member) (holdfast_member_unreachable_peers > 0 or holdfast_follower_lag_entries > 1000)
          unless on (job, instance, log) holdfast:failing
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Member {{ $labels.log }} on {{ $labels.instance }} has an unreachable or lagging peer
          description: The cluster may not tolerate the loss of another member.
          runbook_url: docs/alerts.md#holdfastredundancylow

      # Established links outlast their certificates, so an expiry shows only at the next restart.
      - alert: HoldfastCertificateExpiring
        expr: holdfast_member_certificate_expiry_seconds < time() + 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: The certificate of {{ $labels.log }} on {{ $labels.instance }} needs to be renewed
          description: It is valid until {{ $value | humanizeTimestamp }}. After that, no new connection works.
          runbook_url: docs/alerts.md#holdfastcertificateexpiring

      - alert: HoldfastClockSkew
        expr: holdfast_member_clock_skew_seconds > 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: The clock of {{ $labels.log }} on {{ $labels.instance }} differs from its peers'
          description: It is {{ $value | humanizeDuration }} away from the time that the majority has reached.
          runbook_url: docs/alerts.md#holdfastclockskew

      - alert: HoldfastLeaderTaskFails
        expr: min without (reason) (min_over_time(holdfast_last_failure_age_seconds{op="task"}[1m])) < 60
        labels:
          severity: warning
        annotations:
          summary: A leader task of {{ $labels.log }} on {{ $labels.instance }} failed
          description: It threw in the last 2 minutes. The member restarts it with backoff.
          runbook_url: docs/alerts.md#holdfastleadertaskfails
