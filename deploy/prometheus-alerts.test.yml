# Unit tests for the alerts. Run them with `promtool test rules`. IncidentAlertTests generates those for whole incidents.
rule_files: [prometheus-alerts.yml]
tests:
  - interval: 1m
    input_series:
      - { series: 'firecloud_records_behind{instance="small"}', values: 100000x60 }
      - { series: 'firecloud_records_behind{instance="shrinking"}', values: 0x20 1000000-10000x40 }
      - { series: 'firecloud_records_behind{instance="stuck"}', values: 0x20 100001x40 }
      - { series: 'firecloud_expiration_lag_seconds{instance="small"}', values: 60x60 }
      - { series: 'firecloud_expiration_lag_seconds{instance="shrinking"}', values: 0x20 600-6x40 }
      - { series: 'firecloud_expiration_lag_seconds{instance="stuck"}', values: 0x20 61x40 }
      - { series: 'firecloud_tombstones{instance="small"}', values: 1000000x60 }
      - { series: 'firecloud_tombstones{instance="shrinking"}', values: 0x20 10000000-100000x40 }
      - { series: 'firecloud_tombstones{instance="stuck"}', values: 0x20 1000001x40 }
      - { series: 'firecloud_commit_slots_stale{instance="small"}', values: 10000x60 }
      - { series: 'firecloud_commit_slots_stale{instance="shrinking"}', values: 0x20 100000-1000x40 }
      - { series: 'firecloud_commit_slots_stale{instance="stuck"}', values: 0x20 10001x40 }
      - { series: 'firecloud_records_to_erase{instance="small"}', values: 100000x60 }
      - { series: 'firecloud_records_to_erase{instance="shrinking"}', values: 0x20 1000000-10000x40 }
      - { series: 'firecloud_records_to_erase{instance="stuck"}', values: 0x20 100001x40 }
      - { series: 'firecloud_pages_garbage{instance="small"}', values: 1000000x60 }
      - { series: 'firecloud_pages_garbage{instance="stuck"}', values: 0x20 1000001x40 }
      - { series: 'firecloud_pages_postponed_seconds{instance="small"}', values: 3600x60 }
      - { series: 'firecloud_pages_postponed_seconds{instance="stuck"}', values: 0x20 3601x40 }
      - { series: 'firecloud_writes_throttled_total{instance="burst"}', values: 0x20 0+100x5 500x35 }
      - { series: 'firecloud_writes_throttled_total{instance="stuck"}', values: 0+100x60 }
      - { series: 'firecloud_member_voting{instance="filling", firecloud_member="a:1"}', values: 1x20 0x3 1x35 }
      - { series: 'firecloud_tombstones{instance="filling"}', values: 0+100x60 }
      - { series: 'firecloud_store_free_bytes{instance="filling"}', values: 10000-100x30 }
      - { series: 'firecloud_store_free_bytes{instance="low"}', values: 99x60 }
      - { series: 'firecloud_store_capacity_bytes{instance="low"}', values: 1000x60 }
      - { series: 'firecloud_store_low{instance="low"}', values: 1x60 }
      - { series: 'firecloud_operation_duration_seconds_count{job="firecloud"}', values: 0+1000x60 }
      - { series: 'firecloud_operation_duration_seconds_count{job="firecloud", error_type="DiskFull"}', values: 0+10x60 }
    promql_expr_test:
      - expr: max by (alertname, instance) (max_over_time(ALERTS{alertstate="firing"}[1h]))
        eval_time: 1h
        exp_samples:
          - { labels: '{alertname="FirecloudAbsentMemberRetainsSpace"}', value: 1 }
          - { labels: '{alertname="FirecloudDiskSpaceLow", instance="low"}', value: 1 }
          - { labels: '{alertname="FirecloudRequestsRefused"}', value: 1 }
          - { labels: '{alertname="FirecloudReplicaBehind", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FirecloudExpirationBehind", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FirecloudPurgingBehind", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FirecloudSlotCleanupBehind", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FirecloudErasingBehind", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FirecloudGarbageCollectionBehind", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FirecloudGarbageCollectionPostponed", instance="stuck"}', value: 1 }
          - { labels: '{alertname="FirecloudWritesThrottled", instance="stuck"}', value: 1 }
