{{- if .Values.prometheus.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "firecloud.fullname" . }}
  labels: {{ toJson .Values.prometheus.labels }}
spec:
  selector:
    matchLabels: {{- include "firecloud.labels" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      basicAuth:
        username: { name: {{ quote .Values.secretName }}, key: prometheus-user }
        password: { name: {{ quote .Values.secretName }}, key: prometheus-password }
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        ca: { secret: { name: {{ quote .Values.tls.secretName }}, key: ca.crt } }
        serverName: {{ include "firecloud.fullname" . }}-0.{{ include "firecloud.domain" . }}
      {{- end }}
      # The alerts and the dashboard select this job. The alerts keep clusters apart by the second label.
      relabelings:
        - { targetLabel: job, replacement: firecloud }
        - { targetLabel: firecloud_cluster, replacement: "{{ .Release.Namespace }}/{{ include "firecloud.fullname" . }}" }
{{- with .Values.prometheus.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "firecloud.fullname" $ }}
  labels: {{ toJson $.Values.prometheus.labels }}
spec: {{- . | nindent 2 }}
{{- end }}
{{- end }}
