{{- if .Values.restore.file }}
{{- $name := include "firecloud.restoreJob" . }}
{{- $succeeded := lookup "batch/v1" "Job" .Release.Namespace $name | dig "status" "succeeded" 0 }}
{{- /* A later upgrade can reuse these values, and must not bring back the keys that clients have deleted since the restore. */}}
{{- if or .Release.IsInstall (not $succeeded) }}
{{- $options := .Values.restore.options | default list }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  # Helm waits for a hook and reports its failure. It also replaces the Job of a failed attempt, which is immutable.
  annotations: { helm.sh/hook: "post-install,post-upgrade", helm.sh/hook-delete-policy: before-hook-creation }
spec:
  backoffLimit: 0
  template:
    {{- if include "firecloud.resticSecret" . }}
    {{- /* The lock of a killed prune must not block a restore, which verifies the file anyway. */}}
    {{- $download := list "restore" .Values.restore.file "--host" "firecloud" "--no-lock" "--target" "/tmp/download" }}
    {{- $args := concat (list "restore" "/tmp/download/firecloud.backup") $options }}
    {{- $steps := list (dict "name" "download" "restic" true "args" $download) (dict "name" "firecloud" "args" $args) }}
    {{- include "firecloud.resticPod" (dict "root" . "steps" $steps "secretKey" "members") | nindent 4 }}
    {{- else }}
    {{- $path := eq .Values.restore.file "latest" | ternary "/backups" (print "/backups/" .Values.restore.file) }}
    {{- $args := concat (list "restore" $path) $options }}
    {{- include "firecloud.commandPod" (dict "root" . "args" $args "backups" true) | nindent 4 }}
    {{- end }}
{{- end }}
{{- end }}
