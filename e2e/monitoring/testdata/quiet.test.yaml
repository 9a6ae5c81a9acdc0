# Samples of ordinary events, which need nobody and fire no alert (promtool test rules).
rule_files:
  - ../../../charts/holdfast/monitoring/alerts.yaml
evaluation_interval: 1m
tests:
  - name: an installation whose images take 4 minutes
    interval: 1m
    input_series:
      - {series: 'up{job="kube-system/holdfast-agent", instance="a", node="worker"}', values: 0x3 1x30}
      - {series: 'up{job="kube-system/holdfast-controller", instance="c", node="worker"}', values: 0x3 1x30}
      - {series: 'holdfast_elected{instance="c"}', values: _x4 1x30}
      - {series: 'holdfast_component_ready{instance="c", component="agent", node="worker"}', values: _x4 0 0 1x30}
      - {series: 'holdfast_component_ready{instance="c", component="multus", node="worker"}', values: _x4 0 0 1x30}
      - {series: 'holdfast_component_ready{instance="c", component="controller", node="worker"}', values: _x4 1x30}
      - {series: 'holdfast_assigning_until_timestamp_seconds{instance="a"}', values: _x4 0 0 510+60x30}
      - {series: 'process_start_time_seconds{instance="a"}', values: _x4 230x30}
      - {series: 'holdfast_webhook_certificate_expiration_timestamp_seconds{instance="c"}', values: _x4 0x3 315360000x30}
      - {series: 'kubelet_run_podsandbox_errors_total{instance="k", node="worker"}', values: 0+4x6 24x30}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}

  - name: a node that joins, and needs 4 minutes for its images
    interval: 1m
    input_series:
      - {series: 'holdfast_elected{instance="c"}', values: 1x40}
      - {series: 'holdfast_component_ready{instance="c", component="agent", node="new"}', values: _x10 0x3 1x30}
      - {series: 'holdfast_component_ready{instance="c", component="multus", node="new"}', values: _x10 0x3 1x30}
      - {series: 'holdfast_component_ready{instance="c", component="controller", node="new"}', values: _x10 0x3 1x30}
    promql_expr_test:
      - {expr: 'count_over_time(ALERTS{alertstate="firing"}[30m])', eval_time: 30m}
