apiVersion: v1
kind: Service
metadata:
  name: {{ include "firecloud.fullname" . }}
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
    - { name: redis-cluster, port: 7579, protocol: TCP }
    - { name: http, port: 9808, protocol: TCP }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "firecloud.fullname" . }}-redis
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
  name: {{ include "firecloud.fullname" . }}
  labels: {{- include "firecloud.labels" . | nindent 4 }}
spec:
  podSelector: &nodes
    matchLabels: {{- include "firecloud.labels" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # A spare uses an ephemeral port besides the data port and the control port.
    - from:
        - podSelector: *nodes
      ports:
        - { protocol: UDP }
    - from:
        {{- include "firecloud.clients" . | nindent 8 }}
      ports:
        - { port: 8808, protocol: UDP }
        - { port: 7379, protocol: TCP }
        - { port: 7479, protocol: TCP }
        - { port: 7579, protocol: TCP }
        - { port: 9808, protocol: TCP }
    - from:
        - namespaceSelector: { matchLabels: { firecloud-monitoring: "true" } }
      ports:
        - { port: 9808, protocol: TCP }
  egress:
    # A node also sends datagrams to .NET clients, which use any UDP port.
    - to:
        - podSelector: *nodes
        {{- include "firecloud.clients" . | nindent 8 }}
      ports:
        - { protocol: UDP }
    # The destination is open, because the location of the resolver varies.
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
{{- end }}
