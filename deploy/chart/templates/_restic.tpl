{{/* The name of restic's Secret, or an empty string. The values that `--reuse-values` keeps may lack the whole section. */}}
{{- define "firecloud.resticSecret" -}}
{{ (.Values.backup.restic).secretName | default "" }}
{{- end }}

{{/*
The metadata and the specification of a pod that runs commands in sequence until one fails. The argument has the root context in
"root", the key of the Firecloud secret in "secretKey", and a list in "steps". Each step has a "name" and "args", which it passes
to Firecloud, or to restic if "restic" is true. The Firecloud image lacks restic, so the first container copies it to /tools.
*/}}
{{- define "firecloud.resticPod" -}}
{{- $root := .root -}}
metadata:
  annotations: {{ toJson $root.Values.podAnnotations }}
  labels: {{ merge (dict "firecloud-client" "true") $root.Values.podLabels | toJson }}
spec:
  restartPolicy: Never
  {{- include "firecloud.pod" $root | nindent 2 }}
  initContainers:
    - name: copy-restic
      image: {{ $root.Values.backup.restic.image | default "docker.io/restic/restic:0.18.1" | quote }}
      {{- include "firecloud.containerSecurity" $root | nindent 6 }}
      command: [cp]
      args: [/usr/bin/restic, /tools/restic]
      resources:
        requests: { cpu: 250m, memory: 256Mi }
        limits: { memory: 2Gi }
      volumeMounts: [{ name: tools, mountPath: /tools }]
  {{- range $i, $step := .steps }}
  {{- if eq (add1 $i) (len $.steps) }}
  containers:
  {{- end }}
    - name: {{ $step.name }}
      {{- include "firecloud.container" $root | nindent 6 }}
      {{- if $step.restic }}
      command: [/tools/restic]
      {{- end }}
      args: {{ toJson $step.args }}
      envFrom: [{ secretRef: { name: {{ include "firecloud.resticSecret" $root | quote }} } }]
      env:
        - { name: FIRECLOUD_NODES, value: {{ include "firecloud.addresses" (list $root 8808) | quote }} }
        - { name: FIRECLOUD_SECRET_FILE, value: /run/firecloud/secret/{{ $.secretKey }} }
        - { name: RESTIC_CACHE_DIR, value: /tmp/restic }
      resources:
        requests: { cpu: 250m, memory: 256Mi }
        limits: { memory: 2Gi }
      volumeMounts:
        {{- if not $step.restic }}
        - { name: secret, mountPath: /run/firecloud/secret, readOnly: true }
        {{- end }}
        - { name: tools, mountPath: /tools, readOnly: true }
        - { name: tmp, mountPath: /tmp }
  {{- end }}
  volumes:
    - name: secret
      secret:
        secretName: {{ quote $root.Values.secretName }}
        defaultMode: 0440
        items: [{ key: {{ .secretKey }}, path: {{ .secretKey }} }]
    - { name: tools, emptyDir: {} }
    - { name: tmp, emptyDir: {} }
{{- end }}
