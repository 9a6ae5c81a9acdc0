# Holdfast's metrics by the names that Spiderpool's dashboards ask for. Use it like alerts.yaml, or
# with spiderpoolAgent.prometheus.prometheusRule.spiderpoolNames.
groups:
  - name: spiderpool-names
    rules:
      - record: spiderpool_ipam_allocation_counts_total
        expr: 'sum without (verb, outcome) (holdfast_cni_requests_total{verb="add"})'
      - record: spiderpool_ipam_allocation_failure_counts_total
        expr: 'sum without (verb, outcome) (holdfast_cni_requests_total{verb="add", outcome!="ok"}) or 0 * sum without (verb, outcome) (holdfast_cni_requests_total{verb="add"})'
      - record: spiderpool_ipam_allocation_err_internal_counts_total
        expr: 'sum without (verb, outcome) (holdfast_cni_requests_total{verb="add", outcome="error"}) or 0 * sum without (verb, outcome) (holdfast_cni_requests_total{verb="add"})'
      - record: spiderpool_ipam_allocation_err_ip_used_out_counts_total
        expr: 'sum without (verb, outcome) (holdfast_cni_requests_total{verb="add", outcome="exhausted"}) or 0 * sum without (verb, outcome) (holdfast_cni_requests_total{verb="add"})'
      - record: spiderpool_ipam_allocation_duration_seconds_bucket
        expr: 'sum without (verb) (holdfast_cni_request_duration_seconds_bucket{verb="add"})'
      - record: spiderpool_ipam_allocation_duration_seconds_sum
        expr: 'sum without (verb) (holdfast_cni_request_duration_seconds_sum{verb="add"})'
      - record: spiderpool_ipam_allocation_duration_seconds_count
        expr: 'sum without (verb) (holdfast_cni_request_duration_seconds_count{verb="add"})'
      - record: spiderpool_ipam_allocation_average_duration_seconds
        expr: 'sum without (verb) (rate(holdfast_cni_request_duration_seconds_sum{verb="add"}[1h])) / sum without (verb) (rate(holdfast_cni_request_duration_seconds_count{verb="add"}[1h]))'
      - record: spiderpool_ipam_allocation_latest_duration_seconds
        expr: 'sum without (verb) (rate(holdfast_cni_request_duration_seconds_sum{verb="add"}[1m])) / sum without (verb) (rate(holdfast_cni_request_duration_seconds_count{verb="add"}[1m]))'
      - record: spiderpool_ipam_allocation_max_duration_seconds
        expr: 'histogram_quantile(1, sum without (verb) (rate(holdfast_cni_request_duration_seconds_bucket{verb="add"}[1h])))'
      - record: spiderpool_ipam_allocation_min_duration_seconds
        expr: 'histogram_quantile(0, sum without (verb) (rate(holdfast_cni_request_duration_seconds_bucket{verb="add"}[1h])))'
      - record: spiderpool_ipam_release_counts_total
        expr: 'sum without (verb, outcome) (holdfast_cni_requests_total{verb="del"})'
      - record: spiderpool_ipam_release_failure_counts_total
        expr: 'sum without (verb, outcome) (holdfast_cni_requests_total{verb="del", outcome!="ok"}) or 0 * sum without (verb, outcome) (holdfast_cni_requests_total{verb="del"})'
      - record: spiderpool_ipam_release_err_internal_counts_total
        expr: 'sum without (verb, outcome) (holdfast_cni_requests_total{verb="del", outcome="error"}) or 0 * sum without (verb, outcome) (holdfast_cni_requests_total{verb="del"})'
      - record: spiderpool_ipam_release_duration_seconds_bucket
        expr: 'sum without (verb) (holdfast_cni_request_duration_seconds_bucket{verb="del"})'
      - record: spiderpool_ipam_release_duration_seconds_sum
        expr: 'sum without (verb) (holdfast_cni_request_duration_seconds_sum{verb="del"})'
      - record: spiderpool_ipam_release_duration_seconds_count
        expr: 'sum without (verb) (holdfast_cni_request_duration_seconds_count{verb="del"})'
      - record: spiderpool_ipam_release_average_duration_seconds
        expr: 'sum without (verb) (rate(holdfast_cni_request_duration_seconds_sum{verb="del"}[1h])) / sum without (verb) (rate(holdfast_cni_request_duration_seconds_count{verb="del"}[1h]))'
      - record: spiderpool_ipam_release_latest_duration_seconds
        expr: 'sum without (verb) (rate(holdfast_cni_request_duration_seconds_sum{verb="del"}[1m])) / sum without (verb) (rate(holdfast_cni_request_duration_seconds_count{verb="del"}[1m]))'
      - record: spiderpool_ipam_release_max_duration_seconds
        expr: 'histogram_quantile(1, sum without (verb) (rate(holdfast_cni_request_duration_seconds_bucket{verb="del"}[1h])))'
      - record: spiderpool_ipam_release_min_duration_seconds
        expr: 'histogram_quantile(0, sum without (verb) (rate(holdfast_cni_request_duration_seconds_bucket{verb="del"}[1h])))'
      - record: spiderpool_ip_gc_counts_total
        expr: 'sum without (reason) (holdfast_released_addresses_total{reason="no_del"})'
      - record: spiderpool_total_ippool_counts
        expr: 'count(holdfast_pool_addresses{state="free"})'
      - record: spiderpool_debug_ippool_total_ip_counts
        expr: 'label_replace(sum by (pool) (holdfast_pool_addresses), "SpiderIPPool", "$1", "pool", "(.*)")'
      - record: spiderpool_debug_ippool_available_ip_counts
        expr: 'label_replace(sum by (pool) (holdfast_pool_addresses{state=~"free|held"}), "SpiderIPPool", "$1", "pool", "(.*)")'
      - record: spiderpool_total_subnet_counts
        expr: 'count(holdfast_subnet_addresses{state="free"})'
      - record: spiderpool_debug_subnet_ippool_counts
        expr: 'label_replace(sum by (subnet) (holdfast_subnet_pools), "SpiderSubnet", "$1", "subnet", "(.*)")'
      - record: spiderpool_debug_subnet_total_ip_counts
        expr: 'label_replace(sum by (subnet) (holdfast_subnet_addresses), "SpiderSubnet", "$1", "subnet", "(.*)")'
      - record: spiderpool_debug_subnet_available_ip_counts
        expr: 'label_replace(sum by (subnet) (holdfast_subnet_addresses{state="free"}), "SpiderSubnet", "$1", "subnet", "(.*)")'
