# promtool test rules alerts.test.yml. Each story asks for all alerts that fire, so it also shows that the others are silent.

rule_files: [alerts.yml]
evaluation_interval: 15s

tests:
  # Everything that alerts look at, with the small troubles of every day. `cargo test -p rondo --test e2e grafana::` sees to it that nothing
  # is missing here.
  - name: a healthy cluster
    interval: 15s
    input_series:
      - { series: 'up{job="rondo", instance="n1"}', values: "1x20 0x4 1x500" } # restarted within a minute
      - { series: 'rondo_ready{job="rondo", instance="n1"}', values: "1x20 0x6 1x500" }
      - { series: 'rondo_ready{job="rondo", instance="n2"}', values: "1x600" }
      - { series: 'rondo_node_info{job="rondo", instance="n1", name="n1"}', values: "1x600" }
      - { series: 'rondo_peer_link_up{job="rondo", instance="n1", shard="0", peer="n2"}', values: "1x20 0x6 1x500" }
      - { series: 'rondo_requests_total{job="rondo", instance="n1", outcome="done"}', values: "0+100000x600" }
      - { series: 'rondo_requests_total{job="rondo", instance="n1", outcome="refused"}', values: "0+1x600" }
      - { series: 'rondo_quorum_failures_total{job="rondo", instance="n1"}', values: "0x100 1x500" }
      - { series: 'rondo_request_latency_seconds_count{job="rondo", instance="n1", operation="get"}', values: "0+100000x600" }
      - { series: 'rondo_request_latency_seconds_bucket{job="rondo", instance="n1", operation="get", le="0.01"}', values: "0+99900x600" }
      - { series: 'rondo_vnodes_below_quorum{job="rondo", instance="n1"}', values: "0x600" }
      - { series: 'rondo_shard_headroom_ratio{job="rondo", instance="n1", shard="0"}', values: "0.5x100 0x20 0.5x480" } # an import
      - { series: 'rondo_cover_misses_total{job="rondo", instance="n1", shard="0"}', values: "0x600" }
      - { series: 'rondo_repair_cursor_misses_total{job="rondo", instance="n1", shard="0"}', values: "0x600" }
      - { series: 'rondo_shard_silence_seconds{job="rondo", instance="n1", shard="0"}', values: "0.01x100 0.4 0.01x500" }
      - { series: 'rondo_in_sync{job="rondo", instance="n1"}', values: "1x100 0x60 1x440" } # 15 minutes to catch up
      - { series: 'rondo_wounds{job="rondo", instance="n1", shard="0"}', values: "0x600" }
      - { series: 'rondo_hint_bytes{job="rondo", instance="n1", shard="0"}', values: "0x100 0+1000x60 0x440" }
      - { series: 'rondo_hint_bound_bytes{job="rondo", instance="n1", shard="0"}', values: "1073741824x600" }
      - { series: 'rondo_hints_refused_total{job="rondo", instance="n1", shard="0"}', values: "0x600" }
      - { series: 'rondo_sweep_blocked_seconds{job="rondo", instance="n1", node="n2"}', values: "0+15x600" }
      - { series: 'rondo_disk_free_bytes{job="rondo", instance="n1", shard="0"}', values: "100000000000-100000x600" }
      - { series: 'rondo_disk_condition{job="rondo", instance="n1", shard="0", condition="writable"}', values: "1x100 0x2 1x500" }
      - { series: 'rondo_disk_condition{job="rondo", instance="n1", shard="0", condition="stalled"}', values: "0x100 1x2 0x500" }
      - { series: 'rondo_clock_ahead_seconds{job="rondo", instance="n1"}', values: "0.02x100 -0.4x4 0.02x500" }
      - { series: 'rondo_backup_overdue_timestamp_seconds{job="rondo", instance="n1"}', values: "0x100 9000+15x500" }
      - { series: 'rondo_standby_as_of_timestamp_seconds{job="rondo", instance="n1", other_cluster="b"}', values: "0+15x600" }
      - { series: 'rondo_certificate_expiry_timestamp_seconds{job="rondo", instance="n1"}', values: "0x300 2000000x300" }
      - { series: 'rondo_trouble{job="rondo", instance="n1", trouble="behind"}', values: "0x100 1x60 0x440" }
      - { series: 'rondo_trouble{job="rondo", instance="n1", trouble="non-voting"}', values: "0x100 1x20 0x480" }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[150m])', eval_time: 150m, exp_samples: [] }

  - name: one request in two hundred fails for a quarter of an hour
    interval: 15s
    input_series:
      - { series: 'rondo_requests_total{job="rondo", outcome="done"}', values: "0+2000x400" }
      - { series: 'rondo_requests_total{job="rondo", outcome="invalid"}', values: "0+2000x400" }
      - { series: 'rondo_requests_total{job="rondo", outcome="refused"}', values: "0+10x60 600x340" }
      - { series: 'rondo_requests_total{job="rondo", outcome="unknown"}', values: "0+10x60 600x340" }
    promql_expr_test:
      - expr: &firing count by (alertname, slo) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RondoBudgetBurnsFast", slo="errors"}', value: 1 }
      # It is over: nobody has to get up any more, but the budget has suffered.
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="RondoBudgetBurnsSlowly", slo="errors"}', value: 1 }

  - name: two of a hundred requests take longer than 10 ms
    interval: 15s
    input_series:
      - { series: 'rondo_request_latency_seconds_count{job="rondo", operation="get"}', values: "0+2000x400" }
      - { series: 'rondo_request_latency_seconds_bucket{job="rondo", operation="get", le="0.01"}', values: "0+1960x400" }
    promql_expr_test:
      - expr: *firing
        eval_time: 60m
        exp_samples:
          - { labels: '{alertname="RondoBudgetBurnsSlowly", slo="latency"}', value: 1 }

  - name: nine of ten requests fail slowly, in a new cluster and in a quiet one
    interval: 1m
    input_series:
      - { series: 'rondo_requests_total{job="new", outcome="done"}', values: "0 1x70" }
      - { series: 'rondo_requests_total{job="new", outcome="unknown"}', values: "0 9x70" }
      - { series: 'rondo_request_latency_seconds_count{job="quiet"}', values: "0x59 10x10" }
      - { series: 'rondo_request_latency_seconds_bucket{job="quiet", le="0.01"}', values: "0x59 1x10" }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{severity="page"}[70m])', eval_time: 70m, exp_samples: [] }

  - name: all five requests a minute of a quiet cluster fail
    interval: 1m
    input_series:
      - { series: 'rondo_requests_total{job="rondo", outcome="refused"}', values: "0+5x30" }
    promql_expr_test:
      - { expr: 'count(ALERTS{severity="page"})', eval_time: 18m, exp_samples: [] }
      - { expr: 'count(ALERTS{severity="page"})', eval_time: 24m, exp_samples: [{ labels: "{}", value: 1 }] }

  - name: a program sends only batches, and half of them are slow
    interval: 15s
    input_series:
      - { series: 'rondo_request_latency_seconds_count{job="rondo", operation="batch"}', values: "0+2000x100" }
      - { series: 'rondo_request_latency_seconds_bucket{job="rondo", operation="batch", le="0.01"}', values: "0+1000x100" }
    promql_expr_test:
      - expr: *firing
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RondoBudgetBurnsFast", slo="latency"}', value: 1 }

  - name: two of four nodes are down, and one does not become ready
    interval: 15s
    input_series:
      - { series: 'up{job="rondo", instance="n1"}', values: "1x100" }
      - { series: 'up{job="rondo", instance="n2"}', values: "0x100" }
      - { series: 'up{job="rondo", instance="n3"}', values: "0x100" }
      - { series: 'up{job="rondo", instance="n4"}', values: "1x100" }
      - { series: 'rondo_ready{job="rondo", instance="n1"}', values: "1x100" }
      - { series: 'rondo_ready{job="rondo", instance="n4"}', values: "0x100" }
      - { series: 'up{job="something else"}', values: "0x100" }
      - { series: 'rondo_vnodes_below_quorum{job="rondo", instance="n1"}', values: "1024x100" }
      - { series: 'rondo_quorum_failures_total{job="rondo", instance="n1", shard="0"}', values: "0+1x100" }
    promql_expr_test:
      - expr: &all count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 30s
        exp_samples: []
      - expr: *all
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RondoNodeDown"}', value: 3 }
          - { labels: '{alertname="RondoNoQuorum"}', value: 1 }
          - { labels: '{alertname="RondoQuorumFailures"}', value: 1 }

  - name: a core did not run for three seconds
    interval: 15s
    input_series:
      - { series: 'rondo_shard_silence_seconds{job="rondo", instance="n1", shard="0"}', values: "0.01x100" }
      - { series: 'rondo_shard_silence_seconds{job="rondo", instance="n1", shard="1"}', values: "0.01x10 3 0.01x90" }
    promql_expr_test:
      - { expr: *all, eval_time: 5m, exp_samples: [{ labels: '{alertname="RondoCoreStalled"}', value: 1 }] }
      - { expr: *all, eval_time: 10m, exp_samples: [] }

  - name: one node does not catch up, another has lost keys for good
    interval: 15s
    input_series:
      - { series: 'rondo_in_sync{job="rondo", instance="n1"}', values: "0x200" }
      - { series: 'rondo_in_sync{job="rondo", instance="n2"}', values: "1x200" }
      - { series: 'rondo_wounds{job="rondo", instance="n2", shard="0"}', values: "0x200" }
      - { series: 'rondo_wounds{job="rondo", instance="n2", shard="1"}', values: "3x200" }
    promql_expr_test:
      - { expr: *all, eval_time: 25m, exp_samples: [] }
      - { expr: *all, eval_time: 35m, exp_samples: [{ labels: '{alertname="RondoNotWhole"}', value: 2 }] }

  - name: a node stays away; one that keeps its writes will be full within a day, another refuses some, a third has room
    interval: 15s
    input_series:
      - { series: 'rondo_hint_bytes{job="rondo", instance="n1", shard="0"}', values: "0+200000x200" }
      - { series: 'rondo_hint_bytes{job="rondo", instance="n2", shard="0"}', values: "100000000x200" }
      - { series: 'rondo_hint_bytes{job="rondo", instance="n3", shard="0"}', values: "0+100000x200" }
      - { series: 'rondo_hint_bound_bytes{job="rondo", instance="n1", shard="0"}', values: "1073741824x200" }
      - { series: 'rondo_hint_bound_bytes{job="rondo", instance="n2", shard="0"}', values: "1073741824x200" }
      - { series: 'rondo_hint_bound_bytes{job="rondo", instance="n3", shard="0"}', values: "1073741824x200" }
      - { series: 'rondo_hints_refused_total{job="rondo", instance="n2", shard="0"}', values: "0+1x200" }
    promql_expr_test:
      - { expr: *all, eval_time: 25m, exp_samples: [] }
      - { expr: *all, eval_time: 45m, exp_samples: [{ labels: '{alertname="RondoHintsGrow"}', value: 2 }] }

  - name: a node has been away for a day and a half, and all others name it
    interval: 1m
    input_series:
      - { series: 'rondo_sweep_blocked_seconds{job="rondo", instance="n1", node="n3"}', values: "0+60x2400" }
      - { series: 'rondo_sweep_blocked_seconds{job="rondo", instance="n2", node="n3"}', values: "0+60x2400" }
    promql_expr_test:
      - { expr: *all, eval_time: 23h, exp_samples: [] }
      - { expr: *all, eval_time: 36h, exp_samples: [{ labels: '{alertname="RondoSweepBlocked"}', value: 1 }] }

  - name: one disk will be full within a day, another nearly is
    interval: 15s
    input_series:
      - { series: 'rondo_disk_free_bytes{job="rondo", instance="n1", shard="0"}', values: "100000000000-30000000x200" }
      - { series: 'rondo_disk_free_bytes{job="rondo", instance="n2", shard="0"}', values: "1000000000x200" }
    promql_expr_test:
      - { expr: *all, eval_time: 25m, exp_samples: [] }
      - { expr: *all, eval_time: 35m, exp_samples: [{ labels: '{alertname="RondoDiskFills"}', value: 2 }] }

  - name: compaction stays behind
    interval: 15s
    input_series:
      - { series: 'rondo_trouble{instance="n1", trouble="merge-backlog"}', values: "1x100" }
    promql_expr_test:
      - { expr: *all, eval_time: 12m, exp_samples: [] }
      - { expr: *all, eval_time: 20m, exp_samples: [{ labels: '{alertname="RondoCompactionBacklog"}', value: 1 }] }

  - name: a disk is full, another fails, a third hangs
    interval: 15s
    input_series:
      - { series: 'rondo_disk_condition{instance="n1", condition="full"}', values: "1x100" }
      - { series: 'rondo_disk_condition{instance="n2", condition="failing"}', values: "1x100" }
      - { series: 'rondo_disk_condition{instance="n3", condition="stalled"}', values: "1x100" }
      - { series: 'rondo_disk_condition{instance="n4", condition="writable"}', values: "1x100" }
    promql_expr_test:
      - { expr: *all, eval_time: 30s, exp_samples: [] }
      - { expr: *all, eval_time: 2m, exp_samples: [{ labels: '{alertname="RondoDiskRefusesWrites"}', value: 3 }] }

  - name: a checked answer and a comparison find a wrong cursor
    interval: 1m
    input_series:
      - { series: 'rondo_cover_misses_total{instance="n1", shard="0"}', values: "0x10 1x100" }
      - { series: 'rondo_repair_cursor_misses_total{instance="n2", shard="1"}', values: "0x10 3x100" }
    promql_expr_test:
      - { expr: *all, eval_time: 9m, exp_samples: [] }
      - { expr: *all, eval_time: 15m, exp_samples: [{ labels: '{alertname="RondoCursorWrong"}', value: 2 }] }
      - { expr: *all, eval_time: 80m, exp_samples: [] }

  - name: a clock is behind
    interval: 15s
    input_series:
      - { series: 'rondo_clock_ahead_seconds{job="rondo", instance="n1"}', values: "-0.3x100" }
    promql_expr_test:
      - { expr: *all, eval_time: 4m, exp_samples: [] }
      - { expr: *all, eval_time: 6m, exp_samples: [{ labels: '{alertname="RondoClockSkew"}', value: 1 }] }

  - name: a node is overloaded for a minute, and later for good
    interval: 15s
    input_series:
      - { series: 'rondo_trouble{job="rondo", instance="n1", trouble="overloaded"}', values: "1x4 0x15 1x100" }
    promql_expr_test:
      - { expr: *all, eval_time: 6m, exp_samples: [] }
      - { expr: *all, eval_time: 20m, exp_samples: [{ labels: '{alertname="RondoOverloaded"}', value: 1 }] }

  - name: a shard is near its capacity for an hour
    interval: 15s
    input_series:
      - { series: 'rondo_shard_headroom_ratio{job="rondo", instance="n1", shard="0"}', values: "0.1x240" }
    promql_expr_test:
      - { expr: *all, eval_time: 10m, exp_samples: [] }
      - { expr: *all, eval_time: 20m, exp_samples: [{ labels: '{alertname="RondoHeadroomLow"}', value: 1 }] }

  - name: a clock was ahead and has been set back
    interval: 15s
    input_series:
      - { series: 'rondo_trouble{job="rondo", instance="n1", trouble="clock-ahead"}', values: "1x100" }
      - { series: 'rondo_trouble{job="rondo", instance="n1", trouble="disk-full"}', values: "1x100" }
    promql_expr_test:
      - { expr: *all, eval_time: 9m, exp_samples: [] }
      - { expr: *all, eval_time: 11m, exp_samples: [{ labels: '{alertname="RondoTrouble"}', value: 1 }] }

  # As a Prometheus in Kubernetes finds pods by their annotations: one job for everything, a scrape a minute.
  - name: a healthy cluster in Kubernetes beside other pods that are down
    interval: 1m
    input_series:
      - { series: 'up{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602"}', values: "1x200" }
      - { series: 'up{job="kubernetes-pods", namespace="shop", instance="10.0.0.9:8080"}', values: "0x200" }
      - { series: 'rondo_ready{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602"}', values: "1x200" }
      - { series: 'rondo_requests_total{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602", outcome="done"}', values: "0+100000x200" }
      - { series: 'rondo_requests_total{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602", outcome="refused"}', values: "0+1x200" }
      - { series: 'rondo_quorum_failures_total{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602"}', values: "0x100 1x100" }
    promql_expr_test:
      - { expr: 'count_over_time(ALERTS{alertstate="firing"}[150m])', eval_time: 150m, exp_samples: [] }

  - name: one of two clusters in Kubernetes spends its budget and has no quorum
    interval: 1m
    input_series:
      - { series: 'rondo_requests_total{job="kubernetes-pods", namespace="shop", outcome="done"}', values: "0+8000x100" }
      - { series: 'rondo_requests_total{job="kubernetes-pods", namespace="shop", outcome="refused"}', values: "0+40x100" }
      - { series: 'rondo_request_latency_seconds_count{job="kubernetes-pods", namespace="shop", operation="get"}', values: "0+8000x100" }
      - { series: 'rondo_request_latency_seconds_bucket{job="kubernetes-pods", namespace="shop", operation="get", le="0.01"}', values: "0+4000x100" }
      - { series: 'rondo_vnodes_below_quorum{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602"}', values: "64x100" }
      - { series: 'rondo_quorum_failures_total{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602"}', values: "0+40x100" }
      - { series: 'rondo_requests_total{job="kubernetes-pods", namespace="bank", outcome="done"}', values: "0+8000000x100" }
      - { series: 'rondo_vnodes_below_quorum{job="kubernetes-pods", namespace="bank", instance="10.0.0.4:7602"}', values: "0x100" }
    promql_expr_test:
      - expr: count by (alertname, slo, namespace) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RondoBudgetBurnsFast", slo="errors", namespace="shop"}', value: 1 }
          - { labels: '{alertname="RondoBudgetBurnsFast", slo="latency", namespace="shop"}', value: 1 }
          - { labels: '{alertname="RondoBudgetBurnsSlowly", slo="errors", namespace="shop"}', value: 1 }
          - { labels: '{alertname="RondoBudgetBurnsSlowly", slo="latency", namespace="shop"}', value: 1 }
          - { labels: '{alertname="RondoNoQuorum", namespace="shop"}', value: 1 }
          - { labels: '{alertname="RondoQuorumFailures", namespace="shop"}', value: 1 }

  - name: a pod does not answer, and another one has found no machine
    interval: 1m
    input_series:
      - { series: 'up{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602"}', values: "1x100" }
      - { series: 'rondo_ready{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602"}', values: "1x100" }
      - { series: 'rondo_node_info{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602", name="rondo-0"}', values: "1x100" }
      - { series: 'rondo_peer_link_up{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602", shard="0", peer="rondo-1"}', values: "1x20 0x80" }
      - { series: 'rondo_peer_link_up{job="kubernetes-pods", namespace="shop", instance="10.0.0.1:7602", shard="0", peer="rondo-2"}', values: "1x20 0x80" }
      - { series: 'up{job="kubernetes-pods", namespace="shop", instance="10.0.0.2:7602"}', values: "1x20 0x80" }
      - { series: 'rondo_ready{job="kubernetes-pods", namespace="shop", instance="10.0.0.2:7602"}', values: "1x20 stale" }
      - { series: 'rondo_node_info{job="kubernetes-pods", namespace="shop", instance="10.0.0.2:7602", name="rondo-1"}', values: "1x20 stale" }
      - { series: 'up{job="kubernetes-pods", namespace="shop", instance="10.0.0.3:7602"}', values: "1x20 stale" }
      - { series: 'rondo_ready{job="kubernetes-pods", namespace="shop", instance="10.0.0.3:7602"}', values: "1x20 stale" }
      - { series: 'rondo_node_info{job="kubernetes-pods", namespace="shop", instance="10.0.0.3:7602", name="rondo-2"}', values: "1x20 stale" }
    promql_expr_test:
      - { expr: *all, eval_time: 20m, exp_samples: [] }
      - expr: count by (instance, peer) (ALERTS{alertname="RondoNodeDown", alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{instance="10.0.0.2:7602"}', value: 1 }
          - { labels: '{peer="rondo-2"}', value: 1 }

  - name: backups are overdue, and a cluster without a schedule is left alone
    interval: 1m
    input_series:
      - { series: 'rondo_backup_overdue_timestamp_seconds{job="rondo", instance="n1"}', values: "600x30" }
      - { series: 'rondo_backup_overdue_timestamp_seconds{job="other", instance="n1"}', values: "0x30" }
    promql_expr_test:
      - expr: *firing
        eval_time: 9m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RondoBackupOverdue"}', value: 1 }

  - name: a standby stops after ten minutes, and one node has never heard it
    interval: 1m
    input_series:
      - { series: 'rondo_standby_as_of_timestamp_seconds{job="rondo", instance="n1", other_cluster="b"}', values: "0+60x10 600x20" }
      - { series: 'rondo_standby_as_of_timestamp_seconds{job="rondo", instance="n2", other_cluster="b"}', values: "0x30" }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples: []
      - expr: *firing
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="RondoStandbyBehind"}', value: 1 }

  - name: a certificate has less than two weeks left
    interval: 1m
    input_series:
      - { series: 'rondo_certificate_expiry_timestamp_seconds{job="rondo", instance="n1"}', values: "1000000x30" }
    promql_expr_test:
      - expr: *firing
        eval_time: 15m
        exp_samples:
          - { labels: '{alertname="RondoCertificateExpires"}', value: 1 }
