# Alerts with `severity: page` need immediate attention; those with `severity: ticket` can wait up to a day. `runbook`
# names the section of docs/alerts.md that explains what to do. alerts.test.yml tests when each alert fires.
#
# The rules work with any job name and with scrape intervals of up to a minute, as is common in Kubernetes. The labels
# `job` and, if present, `namespace` identify a cluster.

groups:
  # Error budget: one request in 10,000 may fail, and one in 100 may take longer than 10 ms. `burn` is the burn rate: at
  # 1 the budget lasts exactly 30 days, at 14.4 two days. For errors each key of a batch is a request; for latency the batch
  # is one, because its client waits for the whole reply.
  - name: rondo budget
    rules:
      # Invalid requests and those that a quota refuses are neither served nor failed.
      - record: rondo:valid_requests:rate3m
        expr: sum by (job, namespace) (rate(rondo_requests_total{outcome!="invalid"}[3m]))
      # While no node is ready, no node counts requests. All of the last hour's rate is then taken as lost, for up to a week.
      - record: rondo:usual_requests:rate1h
        expr: avg_over_time(rondo:valid_requests:rate3m[1h]) and max by (job, namespace) (rondo_ready) == 1
      - record: rondo:lost_requests:rate
        expr: >-
          (last_over_time(rondo:usual_requests:rate1h[7d]) and on (job, namespace) up
          unless on (job, namespace) (rondo_ready == 1)) or 0 * rondo:valid_requests:rate3m
      - record: rondo:requests:rate3m
        labels: { slo: errors }
        expr: rondo:lost_requests:rate > 0 or rondo:valid_requests:rate3m
      - record: rondo:requests:rate3m
        labels: { slo: latency }
        expr: sum by (job, namespace) (rate(rondo_request_latency_seconds_count[3m]))
      - record: rondo:budget_spent:rate3m
        labels: { slo: errors }
        expr: >-
          (rondo:lost_requests:rate > 0
          or sum by (job, namespace) (rate(rondo_requests_total{outcome=~"refused|unknown"}[3m]))) / 0.0001
      - record: rondo:budget_spent:rate3m
        labels: { slo: latency }
        expr: >-
          (sum by (job, namespace) (rate(rondo_request_latency_seconds_count[3m]))
          - sum by (job, namespace) (rate(rondo_request_latency_seconds_bucket{le="0.01"}[3m]))) / 0.01
      # The requests a second that miss the objective.
      - record: rondo:missed_requests:rate3m
        expr: rondo:budget_spent:rate3m{slo="errors"} * 0.0001 or rondo:budget_spent:rate3m{slo="latency"} * 0.01
      - record: rondo:budget_burn:5m
        expr: sum_over_time(rondo:budget_spent:rate3m[5m]) / sum_over_time(rondo:requests:rate3m[5m])
      - record: rondo:budget_burn:30m
        expr: sum_over_time(rondo:budget_spent:rate3m[30m]) / sum_over_time(rondo:requests:rate3m[30m])
      - record: rondo:budget_burn:1h
        expr: sum_over_time(rondo:budget_spent:rate3m[1h]) / sum_over_time(rondo:requests:rate3m[1h])
      - record: rondo:budget_burn:6h
        expr: sum_over_time(rondo:budget_spent:rate3m[6h]) / sum_over_time(rondo:requests:rate3m[6h])
      - record: rondo:budget_burn:3d
        expr: sum_over_time(rondo:budget_spent:rate3m[3d]) / sum_over_time(rondo:requests:rate3m[3d])

  # These rules read many samples and change slowly. Prometheus must keep 30 days; by default it keeps 15.
  - name: rondo long term
    interval: 1m
    rules:
      - record: rondo:budget_burn:30d
        expr: sum_over_time(rondo:budget_spent:rate3m[30d]) / (sum_over_time(rondo:requests:rate3m[30d]) > 0)
      # 1 if no request has missed the objective, and negative if the budget is overspent.
      - record: rondo:budget_left:30d
        expr: 1 - rondo:budget_burn:30d
      - record: rondo:availability:30d
        expr: 1 - 0.0001 * rondo:budget_burn:30d{slo="errors"}
      - record: rondo:within_10ms:30d
        expr: 1 - 0.01 * rondo:budget_burn:30d{slo="latency"}
      # Seconds, at the trend of the last six hours; +Inf if the free space does not shrink. A full disk refuses writes,
      # and so has no trend.
      - record: rondo:disk_full_in:seconds
        expr: >-
          0 * (rondo_disk_free_bytes and ignoring (condition) rondo_disk_condition{condition="full"} == 1)
          or rondo_disk_free_bytes / clamp_min(-deriv(rondo_disk_free_bytes[6h]), 0)

  - name: rondo
    rules:
      # The long window shows that the burn is significant, and the short one that it is still going on.
      # With little traffic a few requests are a high rate, so more than 100 must have missed the objective.
      - alert: RondoBudgetBurnsFast
        expr: >-
          (rondo:budget_burn:1h > 14.4 and rondo:budget_burn:5m > 14.4
          and 60 * sum_over_time(rondo:missed_requests:rate3m[1h:1m]) > 100)
          or (rondo:budget_burn:6h > 6 and rondo:budget_burn:30m > 6
          and 60 * sum_over_time(rondo:missed_requests:rate3m[6h:1m]) > 100)
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: the error budget is burning fast ({{ $labels.slo }})"
          description: "The budget for {{ $labels.slo }} is burning at {{ $value | humanize }} times the sustainable rate."
          runbook: docs/alerts.md#the-error-budget-is-burning

      - alert: RondoBudgetBurnsSlowly
        expr: rondo:budget_burn:3d > 1 and rondo:budget_burn:6h > 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: the error budget will run out early ({{ $labels.slo }})"
          description: "Over the last three days the budget burned at {{ $value | humanize }} times the sustainable rate."
          runbook: docs/alerts.md#the-error-budget-is-burning

      - alert: RondoNoQuorum
        expr: max by (job, namespace) (rondo_vnodes_below_quorum) > 0 or max by (job, namespace) (rondo_trouble{trouble="no-quorum"}) > 0
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.job }}: some keys have no quorum"
          description: "Fewer than a majority of their replicas respond, so these keys are unavailable. rondo status shows the cause."
          runbook: docs/alerts.md#no-quorum

      - alert: RondoQuorumFailures
        expr: sum by (job, namespace, instance) (increase(rondo_quorum_failures_total[5m])) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: requests fail to reach the required number of replicas"
          description: "{{ $value | humanize }} requests failed in the last five minutes."
          runbook: docs/alerts.md#no-quorum

      # A target counts as a node if its job name indicates it, or if it was a node within the last day. A node that is
      # not a scrape target, such as an unscheduled pod, is detected through the metrics of its peers.
      - alert: RondoNodeDown
        expr: >-
          up{job=~"rondo.*"} == 0
          or (up == 0 and on (job, instance) last_over_time(rondo_ready[1d]))
          or rondo_ready == 0
          or (max by (job, namespace, peer) (rondo_peer_link_up) == 0
          unless on (job, namespace, peer) label_replace(
          last_over_time(rondo_node_info[1d]) and on (job, instance) up, "peer", "$1", "name", "(.*)"))
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ or $labels.instance $labels.peer }} is down or not ready"
          description: "For two minutes the node's admin port has not responded, the node has not been ready, or no other node has reached it. The other nodes continue without it."
          runbook: docs/alerts.md#a-node-is-down

      - alert: RondoCoreStalled
        expr: max_over_time(rondo_shard_silence_seconds[5m]) > 1
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: core {{ $labels.shard }} is stalled or stalled recently"
          description: "The core did not run for {{ $value | humanizeDuration }}; other replicas had to serve its keys."
          runbook: docs/alerts.md#a-core-is-stalled

      - alert: RondoHeadroomLow
        expr: avg_over_time(rondo_shard_headroom_ratio[15m]) < 0.15
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: shard {{ $labels.shard }} is near its capacity"
          description: "{{ $value | humanizePercentage }} of it is free. Add CPU or nodes, or limit the largest senders."
          runbook: docs/alerts.md#a-node-is-overloaded

      - alert: RondoOverloaded
        expr: rondo_trouble{trouble="overloaded"} == 1
        for: 2m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} is overloaded"
          description: "Requests wait or are refused. rondo slow names the shards and the largest senders."
          runbook: docs/alerts.md#a-node-is-overloaded

      - alert: RondoNotWhole
        expr: rondo_in_sync == 0 or sum by (job, namespace, instance) (rondo_wounds) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }} has been out of sync for 30 minutes"
          description: "The node is not in sync with the other replicas, or has lost data that repair has not restored."
          runbook: docs/alerts.md#a-node-stays-out-of-sync

      - alert: RondoHintsGrow
        expr: >-
          max by (job, namespace, instance) (predict_linear(rondo_hint_bytes[15m], 24 * 3600) / rondo_hint_bound_bytes) > 1
          or sum by (job, namespace, instance) (increase(rondo_hints_refused_total[15m])) > 0
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: hint storage is full or will be full soon"
          description: "Hints for an unreachable node will exceed hint-mib within a day, or are already being refused."
          runbook: docs/alerts.md#hints-grow

      - alert: RondoSweepBlocked
        expr: max by (job, namespace, node, cause) (rondo_sweep_blocked_seconds) > 24 * 3600
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: {{ $labels.node }} has blocked tombstone purging for a day"
          description: "Cause: {{ or $labels.cause \"unreachable or repair\" }}. The disk space of deleted keys and expired values is not reclaimed."
          runbook: docs/alerts.md#tombstones-are-not-purged

      - alert: RondoDiskFills
        expr: predict_linear(rondo_disk_free_bytes[6h], 24 * 3600) < 0 or rondo_disk_free_bytes < 2 * 1024 ^ 3
        for: 30m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: the disk of core {{ $labels.shard }} will be full soon"
          description: "Less than 2 GiB is free, or the free space will run out within a day."
          runbook: docs/alerts.md#a-disk-is-filling-up

      - alert: RondoCompactionBacklog
        expr: rondo_trouble{trouble="merge-backlog"} == 1
        for: 15m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: compaction is far behind"
          description: "More than 48 files may hold one key, and writes are throttled."
          runbook: docs/alerts.md#compaction-is-behind

      - alert: RondoDiskRefusesWrites
        expr: rondo_disk_condition{condition!="writable"} == 1
        for: 1m
        labels: { severity: page }
        annotations:
          summary: "{{ $labels.instance }}: the disk of core {{ $labels.shard }} refuses writes"
          description: "The disk is {{ $labels.condition }}."
          runbook: docs/alerts.md#a-disk-is-filling-up

      - alert: RondoClockSkew
        expr: abs(rondo_clock_ahead_seconds) > 0.25
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: clock skew detected"
          description: "The clock differs from the other nodes' clocks by {{ $value | humanizeDuration }}; beyond half a second the node refuses writes."
          runbook: docs/alerts.md#a-clock-is-off

      - alert: RondoCertificateExpires
        expr: (rondo_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: the certificate in tls-cert expires soon"
          description: "The certificate expires in {{ $value | humanizeDuration }}; after that no client can connect over TLS."
          runbook: docs/alerts.md#a-certificate-expires

      - alert: RondoBackupOverdue
        expr: time() - max by (job, namespace) (rondo_backup_overdue_timestamp_seconds > 0) > 0
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: backups are overdue"
          description: "Two scheduled backups in a row failed or were incomplete. rondo backup schedule shows why."
          runbook: docs/alerts.md#backups-are-overdue

      - alert: RondoStandbyBehind
        expr: time() - max by (job, namespace, other_cluster) (rondo_standby_as_of_timestamp_seconds) > 120
        for: 5m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.job }}: a standby is behind"
          description: "A disaster would lose the writes of two minutes or more. rondo standby status at the standby shows why."
          runbook: docs/alerts.md#a-standby-is-behind

      - alert: RondoCursorWrong
        expr: >-
          sum without (shard) (increase(rondo_cover_misses_total[1h])) > 0
          or sum without (shard) (increase(rondo_repair_cursor_misses_total[1h])) > 0
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: a repair cursor was wrong"
          description: "The node lacked a write that its cursor covered, so a quorum get may have been stale."
          runbook: docs/alerts.md#a-cursor-was-wrong

      # Catch-all for problems without an alert of their own, including those that later versions add.
      - alert: RondoTrouble
        expr: rondo_trouble{trouble!~"behind|clock-apart|disk-(failing|full|stalled)|held-back|merge-backlog|no-quorum|out-of-reach|overloaded|requests-fail|shard-silent|stopping"} == 1
        for: 10m
        labels: { severity: ticket }
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.trouble }}"
          description: "rondo status explains the problem and what to do."
          runbook: docs/alerts.md#another-trouble
