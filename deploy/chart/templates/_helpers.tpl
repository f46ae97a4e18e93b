{{/* A subchart leaves the name of the release to its parent. The name of the CronJob, at most 52 characters, sets the limit. */}}
{{- define "firecloud.fullname" -}}
{{- $name := .Values.fullnameOverride | default (ternary .Release.Name (print .Release.Name "-" .Chart.Name) .Chart.IsRoot) }}
{{- if gt (len $name) 45 }}
{{- fail (printf "The name %q is longer than 45 characters. Set fullnameOverride to a shorter name." $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- define "firecloud.restoreJob" -}}
{{ include "firecloud.fullname" . }}-restore-{{ toJson .Values.restore | sha256sum | trunc 8 }}
{{- end }}

{{- define "firecloud.cellsJob" -}}
{{ include "firecloud.fullname" . }}-cells-{{ list .Chart.Version .Values | toJson | sha256sum | trunc 8 }}
{{- end }}

{{/*
The name of a cell's StatefulSet. The arguments are the root context and an index. The names have letters, because the cluster
gives a cell a new number each time that it is added.
*/}}
{{- define "firecloud.cell" -}}
{{ include "firecloud.fullname" (first .) }}{{ with last . }}-cell-{{ printf "%c" (add 97 .) }}{{ end }}
{{- end }}

{{- define "firecloud.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* The annotations, as JSON, that keep Helm, Argo CD and Flux from deleting a resource. */}}
{{- define "firecloud.keep" -}}
{{- $annotations := dict "helm.sh/resource-policy" "keep" "argocd.argoproj.io/sync-options" "Prune=false" }}
{{- set $annotations "kustomize.toolkit.fluxcd.io/prune" "disabled" | toJson }}
{{- end }}

{{- define "firecloud.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "firecloud.domain" -}}
{{ include "firecloud.fullname" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* The comma-separated addresses of a cell's members. The arguments are the root context, a port and an optional index. */}}
{{- define "firecloud.addresses" -}}
{{- $cell := include "firecloud.cell" (list (first .) (index (append . 0) 2)) }}
{{- range $i := until 4 }}
{{- if $i }},{{ end }}
{{- $cell }}-{{ $i }}.{{ include "firecloud.domain" (first $) }}:{{ index $ 1 }}
{{- end }}
{{- end }}

{{- define "firecloud.clients" -}}
- podSelector: { matchLabels: { firecloud-client: "true" } }
{{- range .Values.networkPolicy.clientNamespaces }}
- podSelector: { matchLabels: { firecloud-client: "true" } }
  namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ quote . }} } }
{{- end }}
{{- end }}

{{- define "firecloud.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 1654
  runAsGroup: 1654
  fsGroup: 1654
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
nodeSelector: {{ toJson .Values.placement.nodeSelector }}
tolerations: {{ toJson .Values.placement.tolerations }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "firecloud.container" -}}
image: {{ include "firecloud.image" . | quote }}
{{ include "firecloud.containerSecurity" . }}
{{- end }}

{{- define "firecloud.containerSecurity" -}}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/*
The metadata and the specification of a pod that runs a command. The argument has the root context in "root", and the command in
"args". If "backups" is true, the pod mounts the backup volume. "name" and "annotations" are optional.
*/}}
{{- define "firecloud.commandPod" -}}
{{- $root := .root -}}
metadata:
  {{- with .name }}
  name: {{ . }}
  {{- end }}
  annotations: {{ merge (.annotations | default dict) $root.Values.podAnnotations | toJson }}
  # The labels of the nodes would add the pod to their services and to their disruption budget.
  labels: {{ merge (dict "firecloud-client" "true") $root.Values.podLabels | toJson }}
spec:
  restartPolicy: Never
  {{- include "firecloud.pod" $root | nindent 2 }}
  containers:
    - name: firecloud
      {{- include "firecloud.container" $root | nindent 6 }}
      args: {{ toJson .args }}
      env:
        - { name: FIRECLOUD_NODES, value: {{ include "firecloud.addresses" (list $root 8808) | quote }} }
        - { name: FIRECLOUD_SECRET_FILE, value: /run/firecloud/secret/members }
      resources:
        requests: { cpu: 250m, memory: 256Mi }
        limits: { memory: 2Gi }
      volumeMounts:
        {{- if .backups }}
        - { name: backups, mountPath: /backups }
        {{- end }}
        - { name: secret, mountPath: /run/firecloud/secret, readOnly: true }
        - { name: tmp, mountPath: /tmp }
  volumes:
    {{- if .backups }}
    - { name: backups, persistentVolumeClaim: { claimName: {{ include "firecloud.fullname" $root }}-backups } }
    {{- end }}
    - name: secret
      secret: { secretName: {{ quote $root.Values.secretName }}, defaultMode: 0440, items: [{ key: members, path: members }] }
    - { name: tmp, emptyDir: {} }
{{- end }}
