{{- if .Values.restore.file }}
{{- $args := list "restore" (print "/backups/" .Values.restore.file) }}
{{- if .Values.restore.resume }}{{ $args = append $args "--resume" }}{{ end }}
apiVersion: batch/v1
kind: Job
metadata:
  generateName: {{ include "firecloud.fullname" . }}-restore-
spec:
  backoffLimit: 0
  template:
    {{- include "firecloud.commandPod" (dict "root" . "args" $args "backups" true) | nindent 4 }}
{{- end }}
