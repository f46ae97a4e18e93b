{{- if .Values.backup.enabled }}
{{- $usesRestic := include "firecloud.resticSecret" . }}
{{- if and $usesRestic (not .Values.namedClientSecrets) }}
{{- fail "backup.restic needs a backup user and namedClientSecrets=true. See docs/operations/kubernetes.md." }}
{{- end }}
{{- if not $usesRestic }}
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "firecloud.fullname" . }}-backups
  annotations: { helm.sh/resource-policy: keep }
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.backup.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources: { requests: { storage: {{ .Values.backup.size }} } }
---
{{- $pod := include "firecloud.commandPod" (dict "root" . "args" (list "--version") "backups" true) }}
# A claim can stay pending until a pod mounts it, so `helm install --wait` would otherwise wait for the first backup.
apiVersion: batch/v1
kind: Job
metadata:
  # The pod template of a Job is immutable, so each template needs its own name.
  name: {{ include "firecloud.fullname" . }}-bind-{{ sha256sum $pod | trunc 8 }}
spec:
  template: {{- $pod | nindent 4 }}
---
{{- end }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ include "firecloud.fullname" . }}-backup
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      # A job that hangs would prevent all later jobs.
      activeDeadlineSeconds: 43200
      # The retries must outlast the 30 minutes after which restic considers the lock of a killed job stale.
      backoffLimit: 12
      # The codes are those that firecloud-backup.service explains. A retry would fail again, or only add another backup.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: { operator: In, values: [1, 2, 10, 12] }
      template:
        {{- $keep := toString .Values.backup.keep }}
        {{- if $usesRestic }}
        {{- $upload := list "backup" "-" "--restic" }}
        {{- with .Values.backup.restic.replaces }}
        {{- $upload = concat $upload (list "--replaces" .) }}
        {{- end }}
        {{- $forget := list "forget" "--host" "firecloud" "--group-by" "host,paths,tags" }}
        {{- $forget = concat $forget (list "--keep-last" $keep "--keep-daily" $keep "--prune") }}
        {{- $steps := list (dict "name" "firecloud" "args" (concat $upload (list "--" "/tools/restic"))) }}
        {{- $steps = append $steps (dict "name" "forget" "restic" true "args" $forget) }}
        {{- include "firecloud.resticPod" (dict "root" . "steps" $steps "secretKey" "backup") | nindent 8 }}
        {{- else }}
        {{- $args := list "backup" "/backups" "--keep" $keep }}
        {{- include "firecloud.commandPod" (dict "root" . "args" $args "backups" true) | nindent 8 }}
        {{- end }}
{{- end }}
