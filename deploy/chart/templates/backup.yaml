{{- if .Values.backup.enabled }}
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
        {{- $args := list "backup" "/backups" "--keep" (toString .Values.backup.keep) }}
        {{- include "firecloud.commandPod" (dict "root" . "args" $args "backups" true) | nindent 8 }}
{{- end }}
