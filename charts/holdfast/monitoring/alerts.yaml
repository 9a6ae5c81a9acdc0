# Alerts for any Prometheus: name this file in rule_files, or install it as a PrometheusRule with
# spiderpoolAgent.prometheus.prometheusRule.install. docs/monitoring.md says what to do about each.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastPodsWaitForAddresses
        expr: sum without (verb, outcome) (increase(holdfast_cni_requests_total{verb="add", outcome="exhausted"}[5m])) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'Pods on the node of agent {{ $labels.instance }} wait, because their pools have no address left'
          runbook: docs/monitoring.md#holdfastpodswaitforaddresses
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastpodswaitforaddresses
      - alert: HoldfastPoolNearlyFull
        expr: >-
          sum by (pool) (holdfast_pool_addresses{state="assigned"})
          / (sum by (pool) (holdfast_pool_addresses{state!="reserved"}) > 0) > 0.9
          unless on (pool) holdfast_pool_automatic
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Pods have {{ $value | humanizePercentage }} of the addresses of pool {{ $labels.pool }}'
          runbook: docs/monitoring.md#holdfastpoolnearlyfull
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastpoolnearlyfull
      - alert: HoldfastPoolFullSoon
        expr: >-
          predict_linear(sum by (pool) (holdfast_pool_addresses{state="assigned"})[6h:5m], 86400)
          > sum by (pool) (holdfast_pool_addresses{state!="reserved"})
          and sum by (pool) (holdfast_pool_addresses{state="assigned"})
          > 0.5 * sum by (pool) (holdfast_pool_addresses{state!="reserved"})
          unless on (pool) holdfast_pool_automatic
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'Pool {{ $labels.pool }} is full within a day if its use grows as in the last 6 hours'
          runbook: docs/monitoring.md#holdfastpoolfullsoon
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastpoolfullsoon
      - alert: HoldfastSubnetTooSmall
        expr: sum by (subnet) (holdfast_subnet_missing_addresses) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'SpiderSubnet {{ $labels.subnet }} lacks {{ $value }} addresses for the pools of its applications'
          runbook: docs/monitoring.md#holdfastsubnettoosmall
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastsubnettoosmall
      - alert: HoldfastSubnetNearlyFull
        expr: >-
          sum by (subnet) (holdfast_subnet_addresses{state="allocated"})
          / (sum by (subnet) (holdfast_subnet_addresses{state!="reserved"}) > 0) > 0.9
          and on (subnet) holdfast_subnet_pools{kind="automatic"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Pools have {{ $value | humanizePercentage }} of the addresses of SpiderSubnet {{ $labels.subnet }}'
          runbook: docs/monitoring.md#holdfastsubnetnearlyfull
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastsubnetnearlyfull
      - alert: HoldfastNodeCutOff
        expr: holdfast_assigning_until_timestamp_seconds < time()
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The agent {{ $labels.instance }} has not heard from the API server: new pods of its node get no address'
          runbook: docs/monitoring.md#holdfastnodecutoff
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastnodecutoff
      - alert: HoldfastJournalLost
        expr: holdfast_journal_lost_total > 0 and time() - process_start_time_seconds < 3600
        labels: {severity: warning}
        annotations:
          summary: 'The agent {{ $labels.instance }} found no record of the addresses of its node'
          runbook: docs/monitoring.md#holdfastjournallost
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastjournallost
      - alert: HoldfastAddressesNotGivenBack
        expr: holdfast_leftover_addresses > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The node of agent {{ $labels.instance }} keeps {{ $value }} addresses of pods that are gone'
          runbook: docs/monitoring.md#holdfastaddressesnotgivenback
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastaddressesnotgivenback
      - alert: HoldfastNobodyElected
        expr: (sum(holdfast_elected) or vector(0)) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'No controller works for the cluster: addresses of deleted StatefulSets stay in use'
          runbook: docs/monitoring.md#holdfastnobodyelected
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastnobodyelected
      - alert: HoldfastAddressConflict
        expr: sum without (outcome) (increase(holdfast_ip_conflicts_total[15m])) > 0
        labels: {severity: warning}
        annotations:
          summary: 'An external host uses an address of a pool, as the agent {{ $labels.instance }} found'
          runbook: docs/monitoring.md#holdfastaddressconflict
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastaddressconflict
      - alert: HoldfastControllerPanicked
        # A panic before the first scrape shows as no increase.
        expr: increase(holdfast_panics_total[1h]) > 0 or (holdfast_panics_total > 0 and time() - process_start_time_seconds < 3600)
        labels: {severity: warning}
        annotations:
          summary: 'The controller {{ $labels.instance }} has skipped an object because of a bug'
          runbook: docs/monitoring.md#holdfastcontrollerpanicked
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/monitoring.md#holdfastcontrollerpanicked
