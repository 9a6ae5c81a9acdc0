# Samples from before and during each trouble, and the alerts that they lead to (promtool test rules).
rule_files:
  - ../../../charts/holdfast/monitoring/alerts.yaml
  - ../../../charts/holdfast/monitoring/spiderpool-names.yaml
evaluation_interval: 1m
tests:
  - name: a cluster that is well
    interval: 1m
    input_series:
      - {series: 'holdfast_elected{instance="c"}', values: 1x1000}
      - {series: 'holdfast_pool_addresses{instance="c", pool="wide", state="assigned"}', values: 60x1000}
      - {series: 'holdfast_pool_addresses{instance="c", pool="wide", state="held"}', values: 30x1000}
      - {series: 'holdfast_pool_addresses{instance="c", pool="wide", state="free"}', values: 10x1000}
      - {series: 'holdfast_pool_addresses{instance="c", pool="wide", state="reserved"}', values: 900x1000}
      - {series: 'holdfast_node_info{instance="n", node="n"}', values: 1x1000}
      - {series: 'holdfast_assigning_until_timestamp_seconds{instance="n"}', values: 150+60x1000}
      - {series: 'holdfast_journal_lost_total{instance="n"}', values: 0x1000}
      - {series: 'holdfast_leftover_addresses{instance="n"}', values: 0x1000}
      - {series: 'holdfast_ip_conflicts_total{instance="n", outcome="kept"}', values: 0x1000}
    alert_rule_test:
      - {eval_time: 10h, alertname: HoldfastPodsWaitForAddresses}
      - {eval_time: 10h, alertname: HoldfastPoolNearlyFull}
      - {eval_time: 10h, alertname: HoldfastPoolFullSoon}
      - {eval_time: 10h, alertname: HoldfastNodeCutOff}
      - {eval_time: 10h, alertname: HoldfastJournalLost}
      - {eval_time: 10h, alertname: HoldfastAddressesNotGivenBack}
      - {eval_time: 10h, alertname: HoldfastNobodyElected}
      - {eval_time: 10h, alertname: HoldfastAddressConflict}

  - name: a pool that fills up, and pods that wait for it
    interval: 1m
    input_series:
      - {series: 'holdfast_pool_addresses{instance="c", pool="small", state="assigned"}', values: 95x60}
      - {series: 'holdfast_pool_addresses{instance="c", pool="small", state="free"}', values: 5x60}
      - {series: 'holdfast_pool_addresses{instance="c", pool="growing", state="assigned"}', values: 500+0.5x430}
      - {series: 'holdfast_pool_addresses{instance="c", pool="growing", state="free"}', values: 500-0.5x430}
      - {series: 'holdfast_refused_pods{instance="n", reason="exhausted"}', values: _x31 3x30}
      - {series: 'holdfast_node_info{instance="n", node="n"}', values: 1x60}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastPoolNearlyFull}
      - eval_time: 11m
        alertname: HoldfastPoolNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, pool: small}
            exp_annotations:
              summary: Pods have 95% of the addresses of pool small
              runbook: docs/operations/monitoring.md#holdfastpoolnearlyfull
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastpoolnearlyfull
      - eval_time: 7h
        alertname: HoldfastPoolFullSoon
        exp_alerts:
          - exp_labels: {severity: warning, pool: growing}
            exp_annotations:
              summary: Pool growing is full within a day if its use grows as in the last 6 hours
              runbook: docs/operations/monitoring.md#holdfastpoolfullsoon
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastpoolfullsoon
      - {eval_time: 29m, alertname: HoldfastPodsWaitForAddresses}
      - eval_time: 37m
        alertname: HoldfastPodsWaitForAddresses
        exp_alerts:
          - exp_labels: {severity: critical, instance: n, node: n, reason: exhausted}
            exp_annotations:
              summary: Pods on node n wait, because their pools have no address left
              runbook: docs/operations/monitoring.md#holdfastpodswaitforaddresses
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastpodswaitforaddresses

  - name: automatic pools, which are full by design
    interval: 1m
    input_series:
      - {series: 'holdfast_pool_addresses{instance="c", pool="full", state="assigned"}', values: 5x400}
      - {series: 'holdfast_pool_addresses{instance="c", pool="full", state="free"}', values: 0x400}
      - {series: 'holdfast_pool_automatic{instance="c", pool="full"}', values: 1x430}
      - {series: 'holdfast_pool_addresses{instance="c", pool="growing", state="assigned"}', values: 500+0.5x430}
      - {series: 'holdfast_pool_addresses{instance="c", pool="growing", state="free"}', values: 500-0.5x430}
      - {series: 'holdfast_pool_automatic{instance="c", pool="growing"}', values: 1x430}
    alert_rule_test:
      - {eval_time: 6h, alertname: HoldfastPoolNearlyFull}
      - {eval_time: 7h, alertname: HoldfastPoolFullSoon}

  - name: a subnet that runs out, a subnet with room, and a subnet that an administrator has divided
    interval: 1m
    input_series:
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="small", state="allocated"}', values: 95x60}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="small", state="free"}', values: 5x60}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="small", state="reserved"}', values: 900x60}
      - {series: 'holdfast_subnet_pools{instance="c", subnet="small", kind="automatic"}', values: 3x60}
      - {series: 'holdfast_subnet_missing_addresses{instance="c", subnet="small"}', values: 0x20 7x40}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="roomy", state="allocated"}', values: 50x60}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="roomy", state="free"}', values: 50x60}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="roomy", state="reserved"}', values: 0x60}
      - {series: 'holdfast_subnet_pools{instance="c", subnet="roomy", kind="automatic"}', values: 3x60}
      - {series: 'holdfast_subnet_missing_addresses{instance="c", subnet="roomy"}', values: 0x60}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="divided", state="allocated"}', values: 100x60}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="divided", state="free"}', values: 0x60}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="divided", state="reserved"}', values: 0x60}
      - {series: 'holdfast_subnet_pools{instance="c", subnet="divided", kind="automatic"}', values: 0x60}
      - {series: 'holdfast_subnet_missing_addresses{instance="c", subnet="divided"}', values: 0x60}
    alert_rule_test:
      - {eval_time: 9m, alertname: HoldfastSubnetNearlyFull}
      - eval_time: 11m
        alertname: HoldfastSubnetNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, subnet: small}
            exp_annotations:
              summary: Pools have 95% of the addresses of SpiderSubnet small
              runbook: docs/special/subnets.md#holdfastsubnetnearlyfull
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/special/subnets.md#holdfastsubnetnearlyfull
      - {eval_time: 24m, alertname: HoldfastSubnetTooSmall}
      - eval_time: 27m
        alertname: HoldfastSubnetTooSmall
        exp_alerts:
          - exp_labels: {severity: warning, subnet: small}
            exp_annotations:
              summary: SpiderSubnet small lacks 7 addresses for the pools of its applications
              runbook: docs/special/subnets.md#holdfastsubnettoosmall
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/special/subnets.md#holdfastsubnettoosmall

  - name: a node in trouble, and nobody elected
    interval: 1m
    input_series:
      - {series: 'holdfast_node_info{instance="cut", node="cut"}', values: 1x150}
      - {series: 'holdfast_assigning_until_timestamp_seconds{instance="cut"}', values: 150x60}
      - {series: 'holdfast_journal_lost_total{instance="cut"}', values: 1x100}
      - {series: 'process_start_time_seconds{instance="cut"}', values: 0x100}
      - {series: 'holdfast_leftover_addresses{instance="cut"}', values: 2x60}
      - {series: 'holdfast_ip_conflicts_total{instance="cut", outcome="set_aside"}', values: 0x10 1x90}
      - {series: 'holdfast_elected{instance="c"}', values: 0x100}
    alert_rule_test:
      - {eval_time: 2m, alertname: HoldfastNodeCutOff}
      - eval_time: 5m
        alertname: HoldfastNodeCutOff
        exp_alerts:
          - exp_labels: {severity: warning, instance: cut, node: cut}
            exp_annotations:
              summary: 'The agent of node cut has not heard from the API server: new pods of its node get no address'
              runbook: docs/operations/monitoring.md#holdfastnodecutoff
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastnodecutoff
      - eval_time: 5m
        alertname: HoldfastJournalLost
        exp_alerts:
          - exp_labels: {severity: warning, instance: cut, node: cut}
            exp_annotations:
              summary: The agent of node cut found no record of its addresses
              runbook: docs/operations/monitoring.md#holdfastjournallost
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastjournallost
      - {eval_time: 61m, alertname: HoldfastJournalLost}
      - eval_time: 16m
        alertname: HoldfastAddressesNotGivenBack
        exp_alerts:
          - exp_labels: {severity: warning, instance: cut, node: cut}
            exp_annotations:
              summary: Node cut keeps 2 addresses of pods that are gone
              runbook: docs/operations/monitoring.md#holdfastaddressesnotgivenback
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastaddressesnotgivenback
      - eval_time: 6m
        alertname: HoldfastNobodyElected
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 'No controller works for the cluster: addresses of deleted StatefulSets stay in use'
              runbook: docs/operations/monitoring.md#holdfastnobodyelected
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastnobodyelected
      - {eval_time: 9m, alertname: HoldfastAddressConflict}
      - eval_time: 12m
        alertname: HoldfastAddressConflict
        exp_alerts:
          - exp_labels: {severity: warning, instance: cut, node: cut}
            exp_annotations:
              summary: An external host uses an address of a pool, as the agent of node cut found
              runbook: docs/operations/monitoring.md#holdfastaddressconflict
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastaddressconflict
      - {eval_time: 40m, alertname: HoldfastAddressConflict}

  - name: panics before the first scrape, and later
    interval: 1m
    input_series:
      - {series: 'holdfast_node_info{instance="early", node="early"}', values: 1x150}
      - {series: 'holdfast_panics_total{instance="early"}', values: 1x150}
      - {series: 'holdfast_node_info{instance="late", node="late"}', values: 1x150}
      - {series: 'holdfast_panics_total{instance="late"}', values: 0x70 1x80}
      - {series: 'process_start_time_seconds{instance="early"}', values: 0x150}
      - {series: 'process_start_time_seconds{instance="late"}', values: 0x150}
    alert_rule_test:
      - eval_time: 5m
        alertname: HoldfastControllerPanicked
        exp_alerts:
          - exp_labels: {severity: warning, instance: early, node: early}
            exp_annotations:
              summary: The controller on node early has skipped an object because of a bug
              runbook: docs/operations/monitoring.md#holdfastcontrollerpanicked
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastcontrollerpanicked
      - eval_time: 75m
        alertname: HoldfastControllerPanicked
        exp_alerts:
          - exp_labels: {severity: warning, instance: late, node: late}
            exp_annotations:
              summary: The controller on node late has skipped an object because of a bug
              runbook: docs/operations/monitoring.md#holdfastcontrollerpanicked
              runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastcontrollerpanicked
      - {eval_time: 140m, alertname: HoldfastControllerPanicked}

  - name: Spiderpool's names
    interval: 1m
    input_series:
      - {series: 'holdfast_cni_requests_total{instance="n", verb="add", outcome="ok"}', values: 7x9}
      - {series: 'holdfast_cni_requests_total{instance="n", verb="add", outcome="exhausted"}', values: 2x9}
      - {series: 'holdfast_cni_requests_total{instance="n", verb="del", outcome="ok"}', values: 5x9}
      - {series: 'holdfast_pool_addresses{instance="c", pool="a", state="free"}', values: 4x9}
      - {series: 'holdfast_pool_addresses{instance="c", pool="a", state="held"}', values: 3x9}
      - {series: 'holdfast_pool_addresses{instance="c", pool="a", state="assigned"}', values: 2x9}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="s", state="allocated"}', values: 9x9}
      - {series: 'holdfast_subnet_addresses{instance="c", subnet="s", state="free"}', values: 6x9}
      - {series: 'holdfast_subnet_pools{instance="c", subnet="s", kind="manual"}', values: 1x9}
    promql_expr_test:
      - {expr: spiderpool_ipam_allocation_counts_total, eval_time: 5m, exp_samples: [{labels: 'spiderpool_ipam_allocation_counts_total{instance="n"}', value: 9}]}
      - {expr: spiderpool_ipam_allocation_failure_counts_total, eval_time: 5m, exp_samples: [{labels: 'spiderpool_ipam_allocation_failure_counts_total{instance="n"}', value: 2}]}
      - {expr: spiderpool_ipam_release_failure_counts_total, eval_time: 5m, exp_samples: [{labels: 'spiderpool_ipam_release_failure_counts_total{instance="n"}', value: 0}]}
      - {expr: spiderpool_total_ippool_counts, eval_time: 5m, exp_samples: [{labels: spiderpool_total_ippool_counts, value: 1}]}
      - {expr: spiderpool_debug_ippool_available_ip_counts, eval_time: 5m, exp_samples: [{labels: 'spiderpool_debug_ippool_available_ip_counts{pool="a", SpiderIPPool="a"}', value: 7}]}
      - {expr: spiderpool_total_subnet_counts, eval_time: 5m, exp_samples: [{labels: spiderpool_total_subnet_counts, value: 1}]}
      - {expr: spiderpool_debug_subnet_ippool_counts, eval_time: 5m, exp_samples: [{labels: 'spiderpool_debug_subnet_ippool_counts{subnet="s", SpiderSubnet="s"}', value: 1}]}
      - {expr: spiderpool_debug_subnet_total_ip_counts, eval_time: 5m, exp_samples: [{labels: 'spiderpool_debug_subnet_total_ip_counts{subnet="s", SpiderSubnet="s"}', value: 15}]}
      - {expr: spiderpool_debug_subnet_available_ip_counts, eval_time: 5m, exp_samples: [{labels: 'spiderpool_debug_subnet_available_ip_counts{subnet="s", SpiderSubnet="s"}', value: 6}]}
