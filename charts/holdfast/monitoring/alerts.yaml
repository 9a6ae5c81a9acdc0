# Alerts for any Prometheus: name this file in rule_files, or install it as a PrometheusRule with
# spiderpoolAgent.prometheus.prometheusRule.install. The runbook of each says what to do.
#
# An agent's alerts get their node from holdfast_node_info. Where the scrape adds a label node,
# a metric's own is called exported_node.
groups:
  - name: holdfast
    rules:
      - alert: HoldfastAgentDown
        # The average catches a pod that is ready between its crashes. The offsets give a new node as much
        # time as any other. Failed scrapes count only while no controller reports.
        expr: >-
          max by (node) (label_replace(avg_over_time(holdfast_component_ready{component="agent"}[4m]), "node", "$1", "exported_node", "(.+)")) < 0.5
          and on (node) label_replace(last_over_time(holdfast_component_ready{component="agent"}[10m] offset 4m), "node", "$1", "exported_node", "(.+)")
          unless on (node) label_replace(last_over_time(holdfast_node_down[2m]), "node", "$1", "exported_node", "(.+)")
          or (up{job=~".*holdfast-agent"} or up and on (job, instance) last_over_time(holdfast_assigning_until_timestamp_seconds[3h])) == 0
          and up offset 2m unless on () last_over_time(holdfast_component_ready[4m])
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'The agent of node {{ or $labels.node $labels.instance }} is down: new pods there get no address'
          runbook: docs/operations/monitoring.md#holdfastagentdown
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastagentdown
      - alert: HoldfastMultusDown
        expr: >-
          max by (node) (label_replace(avg_over_time(holdfast_component_ready{component="multus"}[4m]), "node", "$1", "exported_node", "(.+)")) < 0.5
          and on (node) label_replace(last_over_time(holdfast_component_ready{component="multus"}[10m] offset 4m), "node", "$1", "exported_node", "(.+)")
          unless on (node) label_replace(last_over_time(holdfast_node_down[2m]), "node", "$1", "exported_node", "(.+)")
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'Multus is not ready on node {{ $labels.node }}: new pods there may not start, or lack their networks'
          runbook: docs/operations/monitoring.md#holdfastmultusdown
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastmultusdown
      - alert: HoldfastControllerDown
        expr: >-
          max by (node) (label_replace(avg_over_time(holdfast_component_ready{component="controller"}[4m]), "node", "$1", "exported_node", "(.+)")) < 0.5
          and on (node) label_replace(last_over_time(holdfast_component_ready{component="controller"}[10m] offset 4m), "node", "$1", "exported_node", "(.+)")
          unless on (node) label_replace(last_over_time(holdfast_node_down[2m]), "node", "$1", "exported_node", "(.+)")
          or (up{job=~".*holdfast-controller"} or up and on (job, instance) last_over_time(holdfast_elected[3h])) == 0
          and up offset 2m unless on () last_over_time(holdfast_component_ready[4m])
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: 'A controller {{ if eq $labels.node "(none)" }}finds no node{{ else }}is down on node {{ or $labels.node $labels.instance }}{{ end }}'
          runbook: docs/operations/monitoring.md#holdfastcontrollerdown
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastcontrollerdown
      - alert: HoldfastNodeDown
        expr: >-
          max by (node) (label_replace(last_over_time(holdfast_node_down[2m]), "node", "$1", "exported_node", "(.+)"))
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.node }} is down, and keeps its addresses and the pods of StatefulSets'
          runbook: docs/operations/monitoring.md#holdfastnodedown
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastnodedown
      - alert: HoldfastPodsWaitForAddresses
        expr: >-
          holdfast_refused_pods{reason="exhausted"}
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'Pods{{ with $labels.pod_namespace }} of namespace {{ . }}{{ end }} on node {{ $labels.node }} wait, because {{ with $labels.pool }}pool {{ . }} has{{ else }}their pools have{{ end }} no address left'
          runbook: docs/operations/monitoring.md#holdfastpodswaitforaddresses
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastpodswaitforaddresses
      - alert: HoldfastAddsFail
        expr: >-
          holdfast_refused_pods{reason="error"}
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'The agent of node {{ $labels.node }} keeps failing to give pods{{ with $labels.pod_namespace }} of namespace {{ . }}{{ end }} an address{{ with $labels.pool }} of pool {{ . }}{{ end }}'
          runbook: docs/operations/monitoring.md#holdfastaddsfail
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastaddsfail
      - alert: HoldfastPodsRefused
        expr: >-
          holdfast_refused_pods{reason="request"}
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Pods{{ with $labels.pod_namespace }} of namespace {{ . }}{{ end }} on node {{ $labels.node }} get no address{{ with $labels.pool }} of pool {{ . }}{{ end }}, because of what they or their network ask for'
          runbook: docs/operations/monitoring.md#holdfastpodsrefused
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastpodsrefused
      - alert: HoldfastSandboxesFail
        # Multus and the main plugin can fail without the agent. Only the kubelet counts that, together with the
        # agent's refusals. These are subtracted, with a margin because the two are scraped at different moments.
        expr: >-
          sum by (node) (increase(kubelet_run_podsandbox_errors_total{node!=""}[3m])
          or label_replace(increase(kubelet_run_podsandbox_errors_total{node=""}[3m]), "node", "$1", "instance", "(.+)")
          or -1.5 - (sum by (node) (sum by (job, instance) (increase(holdfast_refused_sandboxes_total[3m]))
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)) > 0)) > 0
          unless on (node) label_replace(holdfast_component_ready{component=~"agent|multus"} == 0, "node", "$1", "exported_node", "(.+)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'Pods on node {{ $labels.node }} keep failing to get their network, for another reason than a refused address'
          runbook: docs/operations/monitoring.md#holdfastsandboxesfail
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastsandboxesfail
      - alert: HoldfastPoolNearlyFull
        expr: >-
          sum by (pool) (holdfast_pool_addresses{state="assigned"})
          / (sum by (pool) (holdfast_pool_addresses{state!="reserved"}) > 0) > 0.9
          unless on (pool) holdfast_pool_automatic
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Pods have {{ $value | humanizePercentage }} of the addresses of pool {{ $labels.pool }}'
          runbook: docs/operations/monitoring.md#holdfastpoolnearlyfull
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastpoolnearlyfull
      - alert: HoldfastPoolFullSoon
        # The slowest growth of any 2 hours within the last 6 counts, so a deployment or two are no trend. Nor is a
        # rise to the level of the day before.
        expr: >-
          sum by (pool) (holdfast_pool_addresses{state="assigned"})
          + 12 * min_over_time((sum by (pool) (holdfast_pool_addresses{state="assigned"})
          - sum by (pool) (holdfast_pool_addresses{state="assigned"} offset 2h))[4h:10m])
          > sum by (pool) (holdfast_pool_addresses{state!="reserved"})
          and sum by (pool) (holdfast_pool_addresses{state="assigned"})
          > max_over_time(sum by (pool) (holdfast_pool_addresses{state="assigned"})[1d:15m] offset 6h)
          and sum by (pool) (holdfast_pool_addresses{state="assigned"})
          > 0.5 * sum by (pool) (holdfast_pool_addresses{state!="reserved"})
          unless on (pool) holdfast_pool_automatic
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'Pool {{ $labels.pool }} is full within a day if its use grows as in the last 6 hours'
          runbook: docs/operations/monitoring.md#holdfastpoolfullsoon
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastpoolfullsoon
      - alert: HoldfastSubnetTooSmall
        expr: sum by (subnet) (holdfast_subnet_missing_addresses) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'SpiderSubnet {{ $labels.subnet }} lacks {{ $value }} addresses for the pools of its applications'
          runbook: docs/special/subnets.md#holdfastsubnettoosmall
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/special/subnets.md#holdfastsubnettoosmall
      - alert: HoldfastSubnetNearlyFull
        expr: >-
          sum by (subnet) (holdfast_subnet_addresses{state="allocated"})
          / (sum by (subnet) (holdfast_subnet_addresses{state!="reserved"}) > 0) > 0.9
          and on (subnet) holdfast_subnet_pools{kind="automatic"} > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Pools have {{ $value | humanizePercentage }} of the addresses of SpiderSubnet {{ $labels.subnet }}'
          runbook: docs/special/subnets.md#holdfastsubnetnearlyfull
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/special/subnets.md#holdfastsubnetnearlyfull
      - alert: HoldfastNodeCutOff
        # The time is 0 while an agent starts.
        expr: >-
          (holdfast_assigning_until_timestamp_seconds < time())
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
          unless on (job, instance) (holdfast_assigning_until_timestamp_seconds == 0 and time() - process_start_time_seconds < 240)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'The agent of node {{ $labels.node }} has not heard from the API server: new pods of its node get no address'
          runbook: docs/operations/monitoring.md#holdfastnodecutoff
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastnodecutoff
      - alert: HoldfastJournalLost
        expr: >-
          (holdfast_journal_lost_total > 0 and time() - process_start_time_seconds < 3600)
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
        labels: {severity: warning}
        annotations:
          summary: 'The agent of node {{ $labels.node }} found no record of its addresses'
          runbook: docs/operations/monitoring.md#holdfastjournallost
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastjournallost
      - alert: HoldfastAddressesNotGivenBack
        expr: >-
          (holdfast_leftover_addresses > 0)
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Node {{ $labels.node }} keeps {{ $value }} addresses of pods that are gone'
          runbook: docs/operations/monitoring.md#holdfastaddressesnotgivenback
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastaddressesnotgivenback
      - alert: HoldfastNobodyElected
        expr: (sum(holdfast_elected) or vector(0)) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'No controller works for the cluster: addresses of deleted StatefulSets stay in use'
          runbook: docs/operations/monitoring.md#holdfastnobodyelected
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastnobodyelected
      - alert: HoldfastAddressConflict
        expr: >-
          (sum without (outcome) (increase(holdfast_ip_conflicts_total[15m])) > 0 or holdfast_addresses_in_conflict > 0)
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
        labels: {severity: warning}
        annotations:
          summary: 'An external host uses an address of a pool, as the agent of node {{ $labels.node }} found'
          runbook: docs/operations/monitoring.md#holdfastaddressconflict
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastaddressconflict
      - alert: HoldfastControllerPanicked
        # A panic before the first scrape shows as no increase.
        expr: >-
          (increase(holdfast_panics_total[1h]) > 0 or (holdfast_panics_total > 0 and time() - process_start_time_seconds < 3600))
          * on (job, instance) group_left (node) topk by (job, instance) (1, holdfast_node_info)
        labels: {severity: warning}
        annotations:
          summary: 'The controller on node {{ $labels.node }} has skipped an object because of a bug'
          runbook: docs/operations/monitoring.md#holdfastcontrollerpanicked
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastcontrollerpanicked
      - alert: HoldfastWebhookCertificateEndsSoon
        expr: >-
          min(holdfast_webhook_certificate_expiration_timestamp_seconds - time() > 0) < 30 * 86400
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The certificate of the webhook ends in {{ $value | humanizeDuration }}'
          runbook: docs/operations/monitoring.md#holdfastwebhookcertificateendssoon
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastwebhookcertificateendssoon
      - alert: HoldfastWebhookCertificateInvalid
        expr: >-
          min(holdfast_webhook_certificate_expiration_timestamp_seconds) <= time()
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'The certificate of the webhook has ended or is missing: pools are not checked, and pods are scheduled without regard to them'
          runbook: docs/operations/monitoring.md#holdfastwebhookcertificateinvalid
          runbook_url: https://github.com/holdfast-ipam/holdfast/blob/main/docs/operations/monitoring.md#holdfastwebhookcertificateinvalid
