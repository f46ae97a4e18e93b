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
      # Exit code 1 means that the backup lacks a corrupt collection. Each retry would only add another such file.
      podFailurePolicy:
        rules:
          - action: FailJob
            onExitCodes: { operator: In, values: [1] }
      template:
        {{- $keep := toString .Values.backup.keep }}
        {{- if $usesRestic }}
        {{- $upload := "backup - -- /tools/restic backup --host firecloud --stdin --stdin-filename firecloud.backup" }}
        {{- $forget := list "forget" "--host" "firecloud" "--keep-last" $keep "--keep-daily" $keep "--prune" }}
        {{- $steps := list (dict "name" "firecloud" "args" (splitList " " $upload)) }}
        {{- /* The stale lock of a killed job would block the last step. */}}
        {{- $steps = append $steps (dict "name" "unlock" "restic" true "args" (list "unlock")) }}
        {{- $steps = append $steps (dict "name" "forget" "restic" true "args" $forget) }}
        {{- include "firecloud.resticPod" (dict "root" . "steps" $steps "secretKey" "backup") | nindent 8 }}
        {{- else }}
        {{- $args := list "backup" "/backups" "--keep" $keep }}
        {{- include "firecloud.commandPod" (dict "root" . "args" $args "backups" true) | nindent 8 }}
        {{- end }}
{{- end }}
