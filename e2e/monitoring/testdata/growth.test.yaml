# Samples of pools whose use grows for a while, and that fire no alert (promtool test rules).
rule_files:
  - ../../../charts/holdfast/monitoring/alerts.yaml
evaluation_interval: 10m
tests:
  - name: deployments into a new and an old pool, and a pool that is enlarged for pods that waited
    interval: 5m
    input_series:
      - {series: 'holdfast_elected{instance="c"}', values: 1x200}
      - {series: 'holdfast_pool_addresses{instance="c", pool="new", state="assigned"}', values: 0 6x200}
      - {series: 'holdfast_pool_addresses{instance="c", pool="new", state="free"}', values: 10 4x200}
      - {series: 'holdfast_pool_addresses{instance="c", pool="old", state="assigned"}', values: 0x80 6x120}
      - {series: 'holdfast_pool_addresses{instance="c", pool="old", state="free"}', values: 10x80 4x120}
      - {series: 'holdfast_pool_addresses{instance="c", pool="twice", state="assigned"}', values: 0x80 4x20 8x100}
      - {series: 'holdfast_pool_addresses{instance="c", pool="twice", state="free"}', values: 10x80 6x20 2x100}
      - {series: 'holdfast_pool_addresses{instance="c", pool="enlarged", state="assigned"}', values: 0x80 10 13x120}
      - {series: 'holdfast_pool_addresses{instance="c", pool="enlarged", state="free"}', values: 10x80 0 7x120}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[14h])', eval_time: 14h}

  - name: an autoscaler that adds pods each morning
    interval: 5m
    input_series:
      - {series: 'holdfast_elected{instance="c"}', values: 1x400}
      - {series: 'holdfast_pool_addresses{instance="c", pool="daily", state="assigned"}', values: 800x23 300x167 300+5x100 800x50}
      - {series: 'holdfast_pool_addresses{instance="c", pool="daily", state="free"}', values: 200x23 700x167 700-5x100 200x50}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[26h])', eval_time: 26h}
