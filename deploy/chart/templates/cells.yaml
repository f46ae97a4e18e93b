{{- /* The Job stores the cluster ID outside the volumes. If `cells` is set, it then adds and removes cells. */}}
{{- $name := include "firecloud.fullname" . }}
{{- $count := int (.Values.cells | default 0) }}
{{- $configMap := print $name "-cluster-id" }}
{{- $apply := list "cell" "apply" }}
{{- range until $count }}
{{- $apply = append $apply (include "firecloud.addresses" (list $ 8808 .)) }}
{{- end }}
{{- $delete := list "delete" "--ignore-not-found" "--wait=false" }}
{{- $surplus := list }}
{{- /* The range ends above the maximum of the schema, because a Role with an empty list of names permits all names. */}}
{{- range untilStep $count 17 1 }}
{{- $cell := include "firecloud.cell" (list $ .) }}
{{- $surplus = append $surplus $cell }}
{{- $delete = concat $delete (list (print "statefulset/" $cell) (print "poddisruptionbudget/" $cell)) }}
{{- end }}
{{- /* The images have no shell, so Kustomize turns the file with the ID into a ConfigMap. */}}
{{- $generator := dict "name" $configMap "files" (list "cluster-id") "options" (dict "disableNameSuffixHash" true) }}
{{- $annotations := dict "firecloud-kustomization" (dict "configMapGenerator" (list $generator) | toJson) }}
{{- $pod := include "firecloud.commandPod" (dict "root" . "args" list "annotations" $annotations) | fromYaml }}
{{- $firecloud := omit (first $pod.spec.containers) "name" "args" | toYaml }}
{{- $image := .Values.image.kubectl | default "registry.k8s.io/kubectl:v1.34.3" }}
{{- $kubectl := pick (first $pod.spec.containers) "securityContext" "resources" }}
{{- $kubectl = merge (dict "image" $image "command" (list "kubectl")) $kubectl | toYaml }}
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}-cells
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}-cells
# The rules follow the current value, so that the Job of an earlier value cannot delete a resource that is needed again.
rules:
  {{- if $count }}
  - { apiGroups: [apps], resources: [statefulsets], resourceNames: {{ toJson $surplus }}, verbs: [delete] }
  - { apiGroups: [policy], resources: [poddisruptionbudgets], resourceNames: {{ toJson $surplus }}, verbs: [delete] }
  {{- end }}
  - { apiGroups: [""], resources: [configmaps], resourceNames: [{{ $configMap }}], verbs: [get, create, patch] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}-cells
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-cells }
subjects: [{ kind: ServiceAccount, name: {{ $name }}-cells, namespace: {{ quote .Release.Namespace }} }]
---
# The Job is not a hook, because `helm --wait` would first wait for the spares, which become ready only through this Job.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "firecloud.cellsJob" . }}
spec:
  backoffLimit: 1000000
  template:
    metadata: {{ toJson $pod.metadata }}
    spec:
      {{- omit $pod.spec "restartPolicy" "automountServiceAccountToken" "containers" "volumes" | toYaml | nindent 6 }}
      restartPolicy: OnFailure
      serviceAccountName: {{ $name }}-cells
      automountServiceAccountToken: true
      # Each container starts when the previous one has succeeded.
      initContainers:
        - name: read-id
          args: [cell, id, --output, /tmp/cluster-id]
          {{- $firecloud | nindent 10 }}
      {{- if not $count }}
      containers:
      {{- end }}
        - name: store-id
          args: [apply, --server-side, --kustomize, /tmp]
          {{- $kubectl | nindent 10 }}
          volumeMounts:
            - { name: tmp, mountPath: /tmp }
            - { name: kustomization, mountPath: /tmp/kustomization.yaml, subPath: kustomization.yaml }
      {{- if $count }}
        - name: apply
          args: {{ toJson $apply }}
          {{- $firecloud | nindent 10 }}
      containers:
        - name: delete
          args: {{ toJson $delete }}
          {{- $kubectl | nindent 10 }}
      {{- end }}
      volumes:
        {{- toYaml $pod.spec.volumes | nindent 8 }}
        - name: kustomization
          downwardAPI:
            items: [{ path: kustomization.yaml, fieldRef: { fieldPath: "metadata.annotations['firecloud-kustomization']" } }]
