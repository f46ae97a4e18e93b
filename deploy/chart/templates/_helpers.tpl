{{- define "firecloud.labels" -}}
app.kubernetes.io/name: firecloud
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "firecloud.image" -}}
{{ .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- define "firecloud.domain" -}}
{{ .Release.Name }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "firecloud.members" -}}
{{- range $i := until 4 }}{{ if $i }},{{ end }}{{ $.Release.Name }}-{{ $i }}.{{ include "firecloud.domain" $ }}:8808{{ end }}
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
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- end }}

{{- define "firecloud.container" -}}
image: {{ include "firecloud.image" . | quote }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* The pod template of a command that uses the backup volume. The arguments are the root context and those of the command. */}}
{{- define "firecloud.backupPod" -}}
{{- $root := first . -}}
metadata:
  # The labels of the nodes would add the pod to their services and to their disruption budget.
  labels: { firecloud-client: "true" }
spec:
  restartPolicy: Never
  {{- include "firecloud.pod" $root | nindent 2 }}
  containers:
    - name: firecloud
      {{- include "firecloud.container" $root | nindent 6 }}
      args: {{ toJson (last .) }}
      env:
        - { name: FIRECLOUD_NODES, value: {{ include "firecloud.members" $root | quote }} }
        - { name: FIRECLOUD_SECRET_FILE, value: /run/firecloud/secret/members }
      resources:
        requests: { cpu: 250m, memory: 256Mi }
        limits: { memory: 2Gi }
      volumeMounts:
        - { name: backups, mountPath: /backups }
        - { name: secret, mountPath: /run/firecloud/secret, readOnly: true }
        - { name: tmp, mountPath: /tmp }
  volumes:
    - { name: backups, persistentVolumeClaim: { claimName: {{ $root.Release.Name }}-backups } }
    - name: secret
      secret: { secretName: {{ quote $root.Values.secretName }}, defaultMode: 0440, items: [{ key: members, path: members }] }
    - { name: tmp, emptyDir: {} }
{{- end }}
