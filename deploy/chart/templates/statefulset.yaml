{{- /* The values that `--reuse-values` keeps may lack this one. */}}
{{- $isManual := eq (.Values.updates | default "automatic") "manual" }}
{{- $policy := print "firecloud-updates." .Release.Namespace "." (include "firecloud.fullname" .) }}
{{- /* An API server can stop watching StatefulSets for good when the last binding with such a parameter is deleted. */}}
{{- $keep := include "firecloud.keep" . }}
{{- if not $isManual }}
# With parallel pod management, the StatefulSet controller replaces a pod even while one with a lower index is down, and before
# Kubernetes 1.34 also ignores minReadySeconds. This policy refuses those deletions, which the controller then repeats.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ $policy }}
  annotations: {{ $keep }}
spec:
  failurePolicy: Fail
  paramKind: { apiVersion: apps/v1, kind: StatefulSet }
  matchConstraints:
    resourceRules: [{ apiGroups: [""], apiVersions: [v1], resources: [pods], operations: [DELETE] }]
    namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: {{ quote .Release.Namespace }} } }
    objectSelector: { matchLabels: {{ include "firecloud.labels" . | fromYaml | toJson }} }
  variables:
    - name: isOwned
      expression: >-
        oldObject.metadata.?ownerReferences.orValue([]).exists(owner, owner.uid == params.metadata.uid)
        && !has(params.metadata.deletionTimestamp)
    - name: isServing
      expression: >-
        !has(oldObject.metadata.deletionTimestamp)
        && oldObject.status.?conditions.orValue([]).exists(each, each.type == 'Ready' && each.status == 'True')
    - name: isObserved
      expression: params.status.?observedGeneration.orValue(0) == params.metadata.generation
    - name: isUpdated
      expression: oldObject.metadata.labels['controller-revision-hash'] == params.status.?updateRevision.orValue('')
    - name: areAllAvailable
      expression: params.status.?availableReplicas.orValue(0) >= params.spec.replicas
  validations:
    - expression: >-
        !variables.isOwned || !variables.isServing
        || variables.isObserved && (variables.isUpdated || variables.areAllAvailable)
      message: The update replaces a ready member only after all members of its cell have been ready for 30 s.
{{- end }}
{{- range $cell := until (int (.Values.cells | default 1)) }}
{{- with $ }}
{{- $name := include "firecloud.cell" (list . $cell) }}
{{- $labels := include "firecloud.labels" . | fromYaml }}
{{- $peers := dict "matchLabels" $labels }}
{{- $annotations := dict }}
{{- if $cell }}
{{- $_ := set $labels "firecloud-cell" $name }}
{{- /* Only the Job in cells.yaml may delete a cell, because only the cluster knows when the cell holds no shards. */}}
{{- $annotations = fromJson $keep }}
{{- else }}
{{- /* The pods of cell 0 have no label of their own, because the selector of an existing StatefulSet is immutable. */}}
{{- $_ := set $peers "matchExpressions" (list (dict "key" "firecloud-cell" "operator" "DoesNotExist")) }}
{{- end }}
{{- if not $isManual }}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: firecloud-updates.{{ .Release.Namespace }}.{{ $name }}
  annotations: {{ $keep }}
spec:
  policyName: {{ $policy }}
  validationActions: [Deny]
  paramRef: { name: {{ $name }}, namespace: {{ quote .Release.Namespace }}, parameterNotFoundAction: Allow }
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
  annotations: {{ toJson $annotations }}
spec:
  serviceName: {{ include "firecloud.fullname" . }}
  replicas: 4
  # No pod becomes ready until all members have bootstrapped the cluster.
  podManagementPolicy: Parallel
  {{- if $isManual }}
  updateStrategy: { type: OnDelete, rollingUpdate: null }
  {{- end }}
  # A member accepts a new pod only when its DNS cache has the new address, which takes up to 30 s with the defaults of CoreDNS.
  minReadySeconds: 30
  selector: { matchLabels: {{ toJson $labels }} }
  template:
    metadata:
      labels: {{ merge (dict) $labels .Values.podLabels | toJson }}
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "firecloud.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- $zone := .Values.placement.topologyKey }}
      {{- $sharesZones := eq (int .Values.placement.zones) 3 }}
      {{- $master := merge (deepCopy $peers) (dict "matchLabels" (dict "apps.kubernetes.io/pod-index" "0")) }}
      # No zone may hold three of the five votes, so it has at most two members, and the master, pod 0, is alone.
      topologySpreadConstraints:
        - topologyKey: {{ $zone }}
          maxSkew: 2
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector: {{ toJson $peers }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: {{ $zone }}
              labelSelector: {{ ternary $master $peers $sharesZones | toJson }}
        {{- if $sharesZones }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 10
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector: {{ toJson $peers }}
        # The other members must leave a zone to the master, even if they are scheduled before it.
        podAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: {{ $zone }}
                labelSelector: {{ toJson $peers }}
        {{- end }}
      containers:
        - name: firecloud
          {{- include "firecloud.container" . | nindent 10 }}
          args: [serve, --config, /run/firecloud/secret/users.conf]
          ports:
            - { name: nodes, containerPort: 8808, protocol: UDP }
            - { name: control, containerPort: 8908, protocol: UDP }
            - { name: redis, containerPort: 7379, protocol: TCP }
            - { name: sentinel, containerPort: 7479, protocol: TCP }
            - { name: redis-cluster, containerPort: 7579, protocol: TCP }
            - { name: http, containerPort: 9808, protocol: TCP }
          env:
            {{- if $cell }}
            - name: POD_NAME
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - { name: FIRECLOUD__JOIN__ADDRESS, value: "$(POD_NAME).{{ include "firecloud.domain" . }}:8808" }
            - { name: FIRECLOUD__JOIN__SEEDS, value: {{ include "firecloud.addresses" (list . 8808) | quote }} }
            {{- else }}
            - name: FIRECLOUD__NODE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            - { name: FIRECLOUD__MEMBERS, value: {{ include "firecloud.addresses" (list . 8808) | quote }} }
            - { name: FIRECLOUD__CLUSTER_ID, value: "file:/run/firecloud/cluster/cluster-id" }
            {{- end }}
            {{- if eq $zone "topology.kubernetes.io/zone" }}
            # Kubernetes 1.35 and later copy this label from the worker to the pod.
            - name: FIRECLOUD__ZONE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['topology.kubernetes.io/zone']" } }
            {{- end }}
            # DNS can still have the address of the previous pod.
            - name: AKKA__REMOTE__FIRECLOUD_UDP__BIND_HOSTNAME
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - { name: FIRECLOUD__STORAGE__DATA_DIR, value: /var/lib/firecloud/data }
            - { name: FIRECLOUD__CONTROL__PORT, value: "8908" }
            # Kubernetes replaces failed pods. The balancer would take their replacement from the spares of a new cell.
            - { name: FIRECLOUD__CONTROL__REPLACE_AFTER, value: 20 d }
            - { name: FIRECLOUD__RESP__LISTEN, value: "*:7379" }
            - { name: FIRECLOUD__RESP__SENTINEL__LISTEN, value: "*:7479" }
            - { name: FIRECLOUD__RESP__CLUSTER__LISTEN, value: "*:7579" }
            - { name: FIRECLOUD__HTTP__LISTEN, value: "*:9808" }
            - { name: FIRECLOUD__SECURITY__SECRETS, value: "file:/run/firecloud/secret/members" }
            - { name: FIRECLOUD__SECURITY__DERIVED_CLIENT_SECRET, value: {{ if .Values.namedClientSecrets }}"off"{{ else }}"on"{{ end }} }
            {{- if .Values.tls.enabled }}
            - { name: FIRECLOUD__SECURITY__TLS__CERTIFICATE, value: /run/firecloud/tls/tls.crt }
            - { name: FIRECLOUD__SECURITY__TLS__KEY, value: /run/firecloud/tls/tls.key }
            {{- end }}
            {{- range $name, $value := .Values.env }}
            - { name: {{ $name }}, value: {{ quote $value }} }
            {{- end }}
          # A node without a quorum still passes the liveness probe, because a restart would not restore the quorum.
          livenessProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: http }, periodSeconds: 2, timeoutSeconds: 2 }
          startupProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 2, timeoutSeconds: 2, failureThreshold: 300 }
          resources:
            requests: { cpu: {{ quote .Values.resources.cpu }}, memory: {{ .Values.resources.memory }} }
            limits: { memory: {{ .Values.resources.memory }} }
          # Kubernetes updates the files of a Secret, and the node reloads them, unless the mount has a subPath.
          volumeMounts:
            - { name: data, mountPath: /var/lib/firecloud }
            - { name: tmp, mountPath: /tmp }
            - { name: secret, mountPath: /run/firecloud/secret, readOnly: true }
            - { name: cluster, mountPath: /run/firecloud/cluster, readOnly: true }
            {{- if .Values.tls.enabled }}
            - { name: tls, mountPath: /run/firecloud/tls, readOnly: true }
            {{- end }}
      volumes:
        - { name: tmp, emptyDir: {} }
        - { name: cluster, configMap: { name: {{ include "firecloud.fullname" . }}-cluster-id, optional: true } }
        - { name: secret, secret: { secretName: {{ quote .Values.secretName }}, defaultMode: 0440 } }
        {{- if .Values.tls.enabled }}
        - { name: tls, secret: { secretName: {{ quote .Values.tls.secretName }}, defaultMode: 0440 } }
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources: { requests: { storage: {{ .Values.storage.size }} } }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{ toJson $labels }}
  annotations: {{ toJson $annotations }}
spec:
  maxUnavailable: 1
  selector: {{ toJson $peers }}
{{- end }}
{{- end }}
