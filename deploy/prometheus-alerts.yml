# Prometheus alerting rules for the metrics in docs/reference/metric-list.md. Validate changes with `promtool check rules`.
# One incident fires one alert, as described in docs/reference/metrics.md and tested by IncidentAlertTests. A rule sees the
# results of the rules above it, so a cause precedes its symptoms, and its `for` is not longer than theirs.
groups:
  - name: firecloud
    rules:
      # The member behind each target. The rule repeats its last result while the target exports nothing.
      - record: firecloud:member_index
        expr: >
          max by (job, firecloud_cluster, instance, firecloud_cell, firecloud_member) (firecloud_member_index)
          or on (job, firecloud_cluster, instance) (firecloud:member_index and on (job, firecloud_cluster, instance) up)
      # The cells without a serving member. The exceptions are a cell that only Prometheus cannot reach, and a cell that has
      # been removed.
      - alert: FirecloudCellUnreachable
        expr: >
          count by (job, firecloud_cluster, firecloud_cell) (firecloud:member_index)
          unless on (job, firecloud_cluster, firecloud_cell) (
            firecloud:member_index and on (job, firecloud_cluster, instance) firecloud_serving == 1)
          unless on (job, firecloud_cluster, firecloud_cell) firecloud_cell_quorum_reachable == 1
          unless on (job, firecloud_cluster, firecloud_cell) (
            firecloud:member_index and on (job, firecloud_cluster) firecloud_cell_shards
            unless on (job, firecloud_cluster, firecloud_cell) firecloud_cell_shards > 0)
        for: 30s
        labels: { severity: critical, cause: quorum }
        annotations:
          summary: "Cell {{ $labels.firecloud_cell }} has lost its quorum: no member that can be scraped is serving requests."
          description: "Start the members that 'firecloud doctor' names, or repair the network."
      - record: firecloud:member_of_lost_cell
        expr: >
          firecloud:member_index and on (job, firecloud_cluster, firecloud_cell)
          ALERTS{alertname="FirecloudCellUnreachable", cause="quorum", alertstate="firing"}
      - alert: FirecloudCellUnreachable
        expr: >
          count by (job, firecloud_cluster, firecloud_cell) (
            firecloud_cell_quorum_reachable == 0 and firecloud_cell_shards > 0
            unless on (job, firecloud_cluster, instance) firecloud_serving == 0)
          unless on (job, firecloud_cluster, firecloud_cell) firecloud:member_of_lost_cell
        for: 1m
        labels: { severity: critical, cause: network }
        annotations:
          summary: "{{ $value }} serving nodes cannot reach a quorum of cell {{ $labels.firecloud_cell }}."
          description: "The keys of the cell are unavailable through these nodes. Run 'firecloud doctor' for a diagnosis."
      - alert: FirecloudNodeDown
        expr: up{job="firecloud"} == 0 unless on (job, firecloud_cluster, instance) firecloud:member_of_lost_cell
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is down or cannot be scraped."
          description: "Check the node's log and restart the node. Do not stop another member meanwhile."
      - record: firecloud:member_not_serving
        expr: firecloud:member_index and on (job, firecloud_cluster, instance) firecloud_serving == 0
      # Members that reach each other share an alert. An isolated member has its own, as has a node whose cell is unknown.
      - alert: FirecloudNodeNotServing
        expr: >
          (
            count by (job, firecloud_cluster, firecloud_cell) (
              firecloud:member_not_serving and on (job, firecloud_cluster, instance) firecloud_member_reachable == 1)
            or count by (job, firecloud_cluster, firecloud_cell, instance) (
              firecloud:member_not_serving unless on (job, firecloud_cluster, instance) firecloud_member_reachable == 1)
            or (firecloud_serving == 0 unless on (job, firecloud_cluster, instance) firecloud:member_index)
          )
          unless on (job, firecloud_cluster, firecloud_cell) firecloud:member_of_lost_cell
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: >-
            {{ with $labels.instance }}{{ . }} has{{ else }}{{ $value }} of the members of cell {{ $labels.firecloud_cell }}
            have{{ end }} no quorum and cannot serve requests.
          description: "Run 'firecloud doctor', or check the links in the web UI. If the cluster is split in half, the half with the master keeps serving."
      - alert: FirecloudNodeUnhealthy
        expr: firecloud_unhealthy == 1
        for: 30s
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is unhealthy: {{ $labels.firecloud_problem }}."
          description: "Run 'firecloud doctor' for the measurements and the remedy. Do not stop another member meanwhile."
      # The members whose failure one of the alerts above reports.
      - record: firecloud:member_reported
        expr: >
          firecloud:member_index and on (job, firecloud_cluster, instance)
          ALERTS{alertname=~"FirecloudNodeDown|FirecloudNodeUnhealthy", alertstate="firing"}
          or firecloud:member_not_serving and on (job, firecloud_cluster, firecloud_cell)
          ALERTS{alertname="FirecloudNodeNotServing", alertstate="firing"}
      # The nodes that cannot serve some keys, in a cluster with a critical alert about that.
      - record: firecloud:node_without_quorum
        expr: >
          count by (job, firecloud_cluster, instance) (
            firecloud_serving == 0 or firecloud_cell_quorum_reachable == 0 and firecloud_cell_shards > 0)
          and on (job, firecloud_cluster)
          ALERTS{alertname=~"FirecloudCellUnreachable|FirecloudNodeNotServing", alertstate="firing"}
      - alert: FirecloudMemberNotVoting
        expr: >
          count by (job, firecloud_cluster, firecloud_member) (
            firecloud_member_voting == 0 unless on (job, firecloud_cluster, instance) firecloud_serving == 0)
          unless on (job, firecloud_cluster, firecloud_member) firecloud:member_reported
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.firecloud_member }} is not voting or is unreachable."
          description: "Run 'firecloud doctor' for a diagnosis. Do not stop another member meanwhile."
      - alert: FirecloudNoFailureTolerance
        expr: >
          min by (job, firecloud_cluster) (
            firecloud_votes_spare < 0
            unless on (job, firecloud_cluster, instance) (firecloud_serving == 0 or firecloud:member_reported)
            unless on (job, firecloud_cluster, instance) (
              (firecloud_member_voting or firecloud:member_index) and on (job, firecloud_cluster, firecloud_member) (
                firecloud:member_reported or ALERTS{alertname="FirecloudMemberNotVoting", alertstate="firing"})))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Another member failure could stop the cluster."
          description: "Repair or replace the unavailable and slow members before you perform any maintenance."
      - alert: FirecloudMembershipChangeStalled
        expr: max by (job, firecloud_cluster) (firecloud_members_changing) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A membership change has been in progress for more than an hour."
          description: "Run 'firecloud member list' to see what the change is waiting for."
      - alert: FirecloudCellFaulty
        expr: max by (job, firecloud_cluster, firecloud_cell) (firecloud_cell_faulty) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Cell {{ $labels.firecloud_cell }} is suspended or contradicts the cluster map."
          description: "Run 'firecloud doctor' for the reason and the remedy."
      - alert: FirecloudShardMoveStalled
        expr: max by (job, firecloud_cluster, firecloud_cell) (firecloud_cell_shards_exporting) > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Cell {{ $labels.firecloud_cell }} has been exporting shards for more than 6 hours."
          description: "Run 'firecloud cell list' to see the progress of the move and what delays it."
      - alert: FirecloudBalancerNotRunning
        expr: >
          max by (job, firecloud_cluster) (
            firecloud_balancer_running unless on (job, firecloud_cluster, instance) firecloud:node_without_quorum) == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "No balancer is running, so failed members are not replaced."
          description: "Run 'firecloud cell balancer run' if the balancer is paused, or 'firecloud doctor' for a diagnosis."
      # The links that are down, with the address and the index of the reporting member as the label source and as the value.
      - record: firecloud:link_down
        expr: >
          max by (job, firecloud_cluster, firecloud_member, instance, source) (
            label_replace(firecloud:member_index, "source", "$1", "firecloud_member", "(.*)")
            + on (job, firecloud_cluster, instance) group_right (source) 0 * (firecloud_link_relays != 0))
      # If both ends report a link, the end with the higher index is left out. Other alerts report an unreachable member.
      - alert: FirecloudDirectLinkDown
        expr: >
          firecloud_link_relays != 0
          unless firecloud_member_reachable == 0
          unless on (job, firecloud_cluster, instance) firecloud:node_without_quorum
          unless on (job, firecloud_cluster, firecloud_member, instance) (
            firecloud:link_down > on (job, firecloud_cluster, firecloud_member, source) group_left ()
            max by (job, firecloud_cluster, firecloud_member, source) (
              label_replace(label_replace(label_replace(firecloud:link_down,
                "target", "$1", "firecloud_member", "(.*)"),
                "firecloud_member", "$1", "source", "(.*)"),
                "source", "$1", "target", "(.*)")))
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no direct link to {{ $labels.firecloud_member }}."
          description: "Traffic is relayed through other nodes. Check the network and firewalls."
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
        expr: time() - max by (job, firecloud_cluster) (firecloud_backup_last_success_timestamp_seconds) > 26 * 3600
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The cluster has no backup from the last 26 hours."
          description: "Check the log of the firecloud-backup service or CronJob. To schedule backups, see docs/operations/backups.md."
      # The members of a cell store the same data, so they tend to fill up together. If most are full, they share an alert.
      - record: firecloud:cell_full
        expr: >
          count by (job, firecloud_cluster, firecloud_cell) (
            firecloud:member_index and on (job, firecloud_cluster, instance) firecloud_store_full == 1)
          > count by (job, firecloud_cluster, firecloud_cell) (firecloud:member_index) / 2
      - record: firecloud:member_of_full_cell
        expr: firecloud:member_index and on (job, firecloud_cluster, firecloud_cell) firecloud:cell_full
      - alert: FirecloudDiskFull
        expr: >
          firecloud:cell_full
          or (firecloud_store_full == 1 unless on (job, firecloud_cluster, instance) firecloud:member_of_full_cell)
        labels: { severity: critical }
        annotations:
          summary: >-
            The disk or in-memory store of {{ with $labels.instance }}{{ . }}{{ else }}most members of cell
            {{ $labels.firecloud_cell }}{{ end }} is full and cannot store new values.
          description: "Delete keys or add capacity. Run 'firecloud doctor' for the usage and the remedy."
      - alert: FirecloudDiskSpaceLow
        expr: >
          firecloud_store_free_bytes / firecloud_store_capacity_bytes and firecloud_store_low == 1
          unless on (job, firecloud_cluster, instance) (firecloud_store_full == 1 or firecloud:member_of_full_cell)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its capacity left."
          description: "Delete keys or add capacity. Run 'firecloud usage' to see what takes the space."
      - alert: FirecloudDiskNearlyFull
        expr: >
          predict_linear(firecloud_store_free_bytes[6h], 86400) < 0 and firecloud_store_free_bytes >= 0
          unless on (job, firecloud_cluster, instance) (firecloud_store_full == 1 or firecloud:member_of_full_cell)
          unless on (job, firecloud_cluster, instance) ALERTS{alertname="FirecloudDiskSpaceLow", alertstate="firing"}
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk or in-memory store of {{ $labels.instance }} is predicted to be full within 24 hours."
      - alert: FirecloudAbsentMemberRetainsSpace
        expr: >
          count by (job, firecloud_cluster, firecloud_member) (
            firecloud_member_voting == 0
            and on (job, firecloud_cluster, instance) deriv(firecloud_tombstones[5m]) > 0
            and on (job, firecloud_cluster, instance) predict_linear(firecloud_store_free_bytes[5m], 6 * 3600) < 0)
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A node will be full within six hours, and cannot purge without {{ $labels.firecloud_member }}."
          description: "Start that member, or run 'firecloud member remove {{ $labels.firecloud_member }}'."
      # A large backlog is normal after an outage or a move, so these rules fire only if it does not shrink.
      - alert: FirecloudReplicaBehind
        expr: >
          firecloud_records_behind > 100000
          and firecloud_records_behind >= 0.99 * firecloud_records_behind offset 15m
          unless on (job, firecloud_cluster, instance) (firecloud_store_full == 1 or firecloud:node_without_quorum)
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} records behind."
          description: "Wait before you stop another member. If the number does not fall, check the node's links and free space."
      - alert: FirecloudExpirationBehind
        expr: >
          firecloud_expiration_lag_seconds > 60
          and firecloud_expiration_lag_seconds >= 0.99 * firecloud_expiration_lag_seconds offset 15m
          unless on (job, firecloud_cluster, instance) firecloud:node_without_quorum
        for: 20m
        labels: { severity: warning }
        annotations:
          summary: "The backlog of {{ $labels.instance }} does not shrink: {{ $value | humanize }} seconds of expiration lag."
          description: "Check the clocks and the health of all cells. Then write fewer keys that expire, or add a cell."
      - alert: FirecloudPurgingBehind
        expr: >
          firecloud_tombstones > 1000000
          and firecloud_tombstones >= 0.99 * firecloud_tombstones offset 15m
          unless on (job, firecloud_cluster, instance) firecloud_member_voting == 0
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
        expr: count by (job, firecloud_cluster) (firecloud_reload_failed == 1)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} of the nodes cannot reload their credentials and still use the previous ones."
          description: "Run 'firecloud doctor', and correct the file that it names."
      - alert: FirecloudUsersDiffer
        expr: >
          min by (job, firecloud_cluster) (firecloud_users_checksum)
          != max by (job, firecloud_cluster) (firecloud_users_checksum)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The nodes have different users."
          description: "Run 'firecloud doctor', and copy the same user entries to every node."
      # A rate needs two samples, and Prometheus scrapes once a minute by default. The `for` outlasts the window by four minutes.
      - alert: FirecloudRequestsRefused
        expr: >
          sum by (job, firecloud_cluster, error_type) (
            rate(firecloud_operation_duration_seconds_count{error_type="Busy"}[3m])
            or (rate(firecloud_operation_duration_seconds_count{error_type="DiskFull"}[3m])
              unless on (job, firecloud_cluster) firecloud:cell_full)
            or (rate(firecloud_operation_duration_seconds_count{error_type=~"TimedOut|NoQuorum|Unavailable"}[3m])
              unless on (job, firecloud_cluster, instance) firecloud:node_without_quorum))
          / on (job, firecloud_cluster) group_left
          sum by (job, firecloud_cluster) (rate(firecloud_operation_duration_seconds_count[3m])) > 0.001
        for: 7m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests are refused with {{ $labels.error_type }}."
          description: "Run 'firecloud doctor' for the cause, and 'firecloud top' for the sources of the load."
      - alert: FirecloudHighRequestLatency
        expr: >
          histogram_quantile(0.99,
            sum by (job, firecloud_cluster, instance, le) (rate(firecloud_operation_duration_seconds_bucket[5m]))) > 0.25
          unless on (job, firecloud_cluster, instance) firecloud:node_without_quorum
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
