# promtool test rules long_term.test.yml. The values of the rules over 30 days, and of the time until a disk is full.

rule_files: [alerts.yml]
evaluation_interval: 1m
group_eval_order: [rondo budget, rondo long term, rondo]

tests:
  - name: a quarter of the budget for errors is spent, and slow batches overspend that for latency
    interval: 1m
    input_series:
      - { series: 'rondo_requests_total{job="rondo", instance="n1", outcome="done"}', values: "0+39999x20" }
      - { series: 'rondo_requests_total{job="rondo", instance="n2", outcome="done"}', values: "0+39999x20" }
      # A flood that a quota refuses.
      - { series: 'rondo_requests_total{job="rondo", instance="n2", outcome="invalid"}', values: "0+9000000x20" }
      - { series: 'rondo_requests_total{job="rondo", instance="n1", outcome="refused"}', values: "0+1x20" }
      - { series: 'rondo_requests_total{job="rondo", instance="n2", outcome="unknown"}', values: "0+1x20" }
      - { series: 'rondo_request_latency_seconds_count{job="rondo", operation="get"}', values: "0+900x20" }
      - { series: 'rondo_request_latency_seconds_bucket{job="rondo", operation="get", le="0.01"}', values: "0+900x20" }
      - { series: 'rondo_request_latency_seconds_count{job="rondo", operation="batch"}', values: "0+100x20" }
      - { series: 'rondo_request_latency_seconds_bucket{job="rondo", operation="batch", le="0.01"}', values: "0+70x20" }
      - { series: 'rondo_requests_total{job="idle", outcome="refused"}', values: "0x20" }
    promql_expr_test:
      - expr: round(100 * rondo:budget_left:30d)
        eval_time: 20m
        exp_samples:
          - { labels: '{job="rondo", slo="errors"}', value: 75 }
          - { labels: '{job="rondo", slo="latency"}', value: -200 }
      - expr: round(1e6 * rondo:availability:30d)
        eval_time: 20m
        exp_samples: [{ labels: '{job="rondo", slo="errors"}', value: 999975 }]
      - expr: round(1e6 * rondo:within_10ms:30d)
        eval_time: 20m
        exp_samples: [{ labels: '{job="rondo", slo="latency"}', value: 970000 }]

  - name: a bad hour with little traffic counts by its requests, and still counts when it is over
    interval: 1h
    input_series:
      - { series: 'rondo:requests:rate3m{job="rondo", slo="errors"}', values: "100 950 950" }
      - { series: 'rondo:budget_spent:rate3m{job="rondo", slo="errors"}', values: "1000 0 0" }
    promql_expr_test:
      - expr: round(100 * rondo:budget_left:30d)
        eval_time: 2h
        exp_samples: [{ labels: '{job="rondo", slo="errors"}', value: 50 }]

  - name: no node answers for a third of the time
    interval: 1m
    input_series:
      - { series: 'up{job="rondo", instance="n1"}', values: "1x59 0x29" }
      - { series: 'rondo_ready{job="rondo", instance="n1"}', values: "1x59 stale" }
      - { series: 'rondo_requests_total{job="rondo", instance="n1", outcome="done"}', values: "0+6000x59 stale" }
      - { series: 'rondo_requests_total{job="rondo", instance="n1", outcome="refused"}', values: "0x59 stale" }
    promql_expr_test:
      - expr: rondo:availability:30d
        eval_time: 59m
        exp_samples: [{ labels: 'rondo:availability:30d{job="rondo", slo="errors"}', value: 1 }]
      - expr: round(10 * rondo:availability:30d)
        eval_time: 89m
        exp_samples: [{ labels: '{job="rondo", slo="errors"}', value: 7 }]

  - name: one disk fills, one does not change, one is freed, and one is full
    interval: 1m
    input_series:
      - { series: 'rondo_disk_free_bytes{instance="n1", shard="0"}', values: "6000000000-6000000x100" }
      - { series: 'rondo_disk_condition{instance="n1", shard="0", condition="full"}', values: "0x100" }
      - { series: 'rondo_disk_free_bytes{instance="n1", shard="1"}', values: "6000000000x100" }
      - { series: 'rondo_disk_free_bytes{instance="n2", shard="0"}', values: "6000000000+6000000x100" }
      - { series: 'rondo_disk_free_bytes{instance="n3", shard="0"}', values: "1000000x100" }
      - { series: 'rondo_disk_condition{instance="n3", shard="0", condition="full"}', values: "1x100" }
    promql_expr_test:
      - expr: round(rondo:disk_full_in:seconds / 60)
        eval_time: 100m
        exp_samples:
          - { labels: '{instance="n1", shard="0"}', value: 900 }
          - { labels: '{instance="n1", shard="1"}', value: .inf }
          - { labels: '{instance="n2", shard="0"}', value: .inf }
          - { labels: '{instance="n3", shard="0"}', value: 0 }
