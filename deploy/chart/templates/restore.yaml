{{- if .Values.restore.file }}
{{- $name := include "firecloud.restoreJob" . }}
{{- $succeeded := lookup "batch/v1" "Job" .Release.Namespace $name | dig "status" "succeeded" 0 }}
{{- /* A later upgrade can reuse these values, and must not bring back the keys that clients have deleted since the restore. */}}
{{- if or .Release.IsInstall (not $succeeded) }}
{{- $args := concat (list "restore" (print "/backups/" .Values.restore.file)) (.Values.restore.options | default list) }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  # Helm waits for a hook and reports its failure. It also replaces the Job of a failed attempt, which is immutable.
  annotations: { helm.sh/hook: "post-install,post-upgrade", helm.sh/hook-delete-policy: before-hook-creation }
spec:
  backoffLimit: 0
  template:
    {{- include "firecloud.commandPod" (dict "root" . "args" $args "backups" true) | nindent 4 }}
{{- end }}
{{- end }}
