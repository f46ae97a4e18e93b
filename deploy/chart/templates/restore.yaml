{{- if .Values.restore.file }}
{{- $args := list "restore" (print "/backups/" .Values.restore.file) }}
apiVersion: batch/v1
kind: Job
metadata:
  generateName: {{ .Release.Name }}-restore-
spec:
  backoffLimit: 0
  template:
    {{- include "firecloud.backupPod" (list . (ternary (append $args "--resume") $args .Values.restore.resume)) | nindent 4 }}
{{- end }}
