apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "firecloud.labels" . | nindent 4 }}
spec:
  # This headless service gives each node a DNS name. The names are published early, because nodes need them to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "firecloud.labels" . | nindent 4 }}
  ports:
    - { name: nodes, port: 8808, protocol: UDP }
    - { name: redis, port: 7379, protocol: TCP }
    - { name: sentinel, port: 7479, protocol: TCP }
    - { name: http, port: 9808, protocol: TCP }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-redis
  labels: {{- include "firecloud.labels" . | nindent 4 }}
spec:
  # This service balances the connections of clients without Sentinel support across the ready nodes.
  selector: {{- include "firecloud.labels" . | nindent 4 }}
  ports:
    - { name: redis, port: 6379, targetPort: redis, protocol: TCP }
{{- if .Values.networkPolicy.enabled }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels: {{- include "firecloud.labels" . | nindent 4 }}
spec:
  podSelector: &nodes
    matchLabels: {{- include "firecloud.labels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector: *nodes
      ports:
        - { port: 8808, protocol: UDP }
        - { port: 8908, protocol: UDP }
    - from:
        - podSelector: { matchLabels: { firecloud-client: "true" } }
      ports:
        - { port: 8808, protocol: UDP }
        - { port: 7379, protocol: TCP }
        - { port: 7479, protocol: TCP }
        - { port: 9808, protocol: TCP }
    - from:
        - namespaceSelector: { matchLabels: { firecloud-monitoring: "true" } }
      ports:
        - { port: 9808, protocol: TCP }
  egress:
    # A node also sends datagrams to .NET clients, which use any UDP port.
    - to:
        - podSelector: *nodes
        - podSelector: { matchLabels: { firecloud-client: "true" } }
      ports:
        - { protocol: UDP }
    # The destination is open, because the location of the resolver varies.
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
{{- end }}
