# Prometheus alerting rules for the metrics in docs/reference/metric-list.md. Validate changes with `promtool check rules`.
groups:
  - name: firecloud
    rules:
      - alert: FirecloudNodeDown
        expr: up{job="firecloud"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down or cannot be scraped."
          description: "Check the node's log and restart the node if it is not running. See docs/operations/runbook.md."
      - alert: FirecloudNodeNotServing
        expr: firecloud_serving == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no quorum and is not serving requests."
          description: "Run 'firecloud doctor', or check the links in the web UI. If the cluster is split in half, the half with the master keeps serving."
      - alert: FirecloudNoFailureTolerance
        expr: min(firecloud_votes_spare) < 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Another member failure could stop the cluster."
          description: "Repair or replace the unavailable and slow members before you perform any maintenance."
      - alert: FirecloudMemberNotVoting
        expr: firecloud_member_voting == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.firecloud_member }} is not voting or is unreachable from {{ $labels.instance }}."
          description: "Run 'firecloud doctor' for a diagnosis."
      - alert: FirecloudNodeUnhealthy
        expr: firecloud_unhealthy == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is unhealthy: {{ $labels.firecloud_problem }}."
          description: "Run 'firecloud doctor' for the measurements and the remedy. Do not stop another member meanwhile."
      - alert: FirecloudMembershipChangeStalled
        expr: max(firecloud_members_changing) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A membership change has been in progress for more than an hour."
          description: "Run 'firecloud member list' to see what the change is waiting for."
      - alert: FirecloudCellUnreachable
        expr: firecloud_cell_quorum_reachable == 0 and firecloud_cell_shards > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach a quorum of cell {{ $labels.firecloud_cell }}."
          description: "The keys of the cell are unavailable through this node. Run 'firecloud doctor' for a diagnosis."
      - alert: FirecloudCellFaulty
        expr: max by (firecloud_cell) (firecloud_cell_faulty) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Cell {{ $labels.firecloud_cell }} is suspended or contradicts the cluster map."
          description: "Run 'firecloud doctor' for the reason and the remedy."
      - alert: FirecloudShardMoveStalled
        expr: max by (firecloud_cell) (firecloud_cell_shards_exporting) > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Cell {{ $labels.firecloud_cell }} has been exporting shards for more than 6 hours."
          description: "Run 'firecloud cell list' to see the progress of the move and what delays it."
      - alert: FirecloudBalancerNotRunning
        expr: max(firecloud_balancer_running) == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No balancer is running, so failed members are not replaced."
          description: "Run 'firecloud cell balancer run' if the balancer is paused, or 'firecloud doctor' for a diagnosis."
      - alert: FirecloudDirectLinkDown
        expr: firecloud_link_relays != 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no direct link to {{ $labels.firecloud_member }}."
          description: "Traffic is relayed through other nodes, or there is no route if the value is -1. Check the network and firewalls."
      - alert: FirecloudCertificateExpiring
        expr: (firecloud_tls_certificate_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "security.tls.certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "Replace the file with a renewed one. The node loads the new file without a restart."
      - alert: FirecloudClientCaExpiring
        expr: (firecloud_tls_client_ca_expiry_timestamp_seconds > 0) - time() < 14 * 86400
        labels: { severity: warning }
        annotations:
          summary: "security.tls.client-ca of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "Replace the file with a renewed one. The node loads the new file without a restart."
      - alert: FirecloudClientCrlExpiring
        expr: (firecloud_tls_client_crl_expiry_timestamp_seconds > 0) - time() < 12 * 3600
        labels: { severity: warning }
        annotations:
          summary: "security.tls.client-crl of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          description: "Replace the file with a renewed one. The node loads the new file without a restart."
      - alert: FirecloudBackupTooOld
        expr: time() - max by (job) (firecloud_backup_last_success_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The cluster has no backup from the last 26 hours."
          description: "Check the log of the firecloud-backup service or CronJob. To schedule backups, see docs/operations/deployment.md."
      - alert: FirecloudDiskFull
        expr: firecloud_store_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk or in-memory store of {{ $labels.instance }} is full, so the node cannot store new values."
          description: "Delete keys or add capacity. Run 'firecloud doctor' for the usage and the remedy."
      - alert: FirecloudDiskSpaceLow
        expr: firecloud_store_free_bytes / firecloud_store_capacity_bytes and firecloud_store_low == 1
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its capacity left."
          description: "Delete keys or add capacity. Run 'firecloud usage' to see what takes the space."
      - alert: FirecloudDiskNearlyFull
        expr: predict_linear(firecloud_store_free_bytes[6h], 86400) < 0 and firecloud_store_free_bytes >= 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk or in-memory store of {{ $labels.instance }} is predicted to be full within 24 hours."
      - alert: FirecloudAbsentMemberRetainsSpace
        expr: >
          firecloud_member_voting == 0
          and on (instance) deriv(firecloud_tombstones[5m]) > 0
          and on (instance) predict_linear(firecloud_store_free_bytes[5m], 6 * 3600) < 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} will be full within six hours, and cannot purge without {{ $labels.firecloud_member }}."
          description: "Start that member, or run 'firecloud member remove {{ $labels.firecloud_member }}'."
      # A large backlog is normal after an outage or a move, so these rules fire only if it does not shrink.
      - alert: FirecloudReplicaBehind
        expr: >
          firecloud_records_behind > 100000
          and firecloud_records_behind >= 0.99 * firecloud_records_behind offset 15m
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} records behind."
          description: "Wait before you stop another member. If the number does not fall, check the node's links and free space."
      - alert: FirecloudExpirationBehind
        expr: >
          firecloud_expiration_lag_seconds > 60
          and firecloud_expiration_lag_seconds >= 0.99 * firecloud_expiration_lag_seconds offset 15m
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} seconds of expiration lag."
          description: "Check the clocks and the health of all cells. Then write fewer keys that expire, or add a cell."
      - alert: FirecloudPurgingBehind
        expr: >
          firecloud_tombstones > 1000000
          and firecloud_tombstones >= 0.99 * firecloud_tombstones offset 15m
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} tombstones."
          description: "Purging needs every member. Start or replace the members that are down or slow."
      - alert: FirecloudSlotCleanupBehind
        expr: >
          firecloud_commit_slots_stale > 10000
          and firecloud_commit_slots_stale >= 0.99 * firecloud_commit_slots_stale offset 15m
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} stale commit slots."
          description: "Let running backups finish, restore unavailable cells, and reuse .NET clients for many transactions."
      - alert: FirecloudErasingBehind
        expr: >
          firecloud_records_to_erase > 100000
          and firecloud_records_to_erase >= 0.99 * firecloud_records_to_erase offset 15m
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} records to erase."
          description: "Wait for the node to erase the moved shards. If the number does not fall, check the node's disk."
      - alert: FirecloudGarbageCollectionBehind
        expr: >
          firecloud_pages_garbage > 1000000
          and firecloud_pages_garbage >= 0.99 * firecloud_pages_garbage offset 15m
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} garbage pages."
          description: "Let running backups finish and check for a slow member. Then change large collections less often."
      - alert: FirecloudGarbageCollectionPostponed
        expr: >
          firecloud_pages_postponed_seconds > 3600
          and firecloud_pages_postponed_seconds >= 0.99 * firecloud_pages_postponed_seconds offset 15m
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} seconds of postponed work."
          description: "Leave a pause between backups, finish restores and shard moves, and delete corrupt collections."
      - alert: FirecloudWritesThrottled
        expr: rate(firecloud_writes_throttled_total[5m]) > 0
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} delays writes so that its background work can keep up."
          description: "Check for a slow member. Then expire, delete or rewrite less data, or add a cell."
      - alert: FirecloudReloadFailed
        expr: firecloud_reload_failed == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot reload its credentials and still uses the previous ones."
          description: "Run 'firecloud doctor', and correct the file that it names."
      - alert: FirecloudUsersDiffer
        expr: min by (job) (firecloud_users_checksum) != max by (job) (firecloud_users_checksum)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The nodes have different users."
          description: "Run 'firecloud doctor', and copy the same user entries to every node."
      - alert: FirecloudRequestsRefused
        expr: >
          sum by (job, error_type) (
            rate(firecloud_operation_duration_seconds_count{error_type=~"DiskFull|Busy|TimedOut|NoQuorum|Unavailable"}[1m]))
          / on (job) group_left sum by (job) (rate(firecloud_operation_duration_seconds_count[1m])) > 0.001
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests are refused with {{ $labels.error_type }}."
          description: "Run 'firecloud doctor' for the cause, and 'firecloud top' for the sources of the load."
      - alert: FirecloudHighRequestLatency
        expr: >
          histogram_quantile(0.99, sum by (instance, le) (rate(firecloud_operation_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 request latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
      - alert: FirecloudReplicasDiverged
        expr: firecloud_records_divergent_total > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} found replicas that store different values for the same version of a key."
          description: "This is a bug. Save the node's log and report the problem."
