# Alerts for Prometheus, on the metrics of docs/metrics.md. `promtool check rules` accepts them.
groups:
  - name: firecloud
    rules:
      - alert: FirecloudNodeSilent
        expr: up{job="firecloud"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} gives no metrics."
          description: "One node may fail. Start it again; docs/runbook.md says what else there is to look at."
      - alert: FirecloudRefuses
        expr: firecloud_serving == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} reaches no quorum and refuses requests."
          description: "Look at the links on the page of any node. The half with the master goes on."
      - alert: FirecloudNoNodeToSpare
        expr: min(firecloud_votes_spare) < 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "One more failure can stop the cluster."
      - alert: FirecloudMemberNotVoting
        expr: firecloud_member_voting == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.firecloud_member }} does not vote, or is unreachable from {{ $labels.instance }}."
          description: "Run firecloud doctor."
      - alert: FirecloudMembershipChangeStalled
        expr: max(firecloud_members_changing) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A membership change has been in progress for an hour."
      - alert: FirecloudLinkCut
        expr: firecloud_link_relays != 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no direct link to {{ $labels.firecloud_member }}."
          description: "Data goes through other nodes, or does not arrive (-1)."
      - alert: FirecloudDiskFull
        expr: firecloud_store_full == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} has no room for new values."
      - alert: FirecloudDiskNearlyFull
        expr: predict_linear(firecloud_store_free_bytes[6h], 86400) < 0 and firecloud_store_free_bytes >= 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full within a day."
      - alert: FirecloudSlow
        expr: >
          histogram_quantile(0.99, sum by (instance, le) (rate(firecloud_operation_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "One request in a hundred at {{ $labels.instance }} takes {{ $value | humanizeDuration }}."
      - alert: FirecloudDiverged
        expr: firecloud_records_divergent_total > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} found one version with two values: please report this bug."
