# A four-node cluster for Kubernetes 1.28 or later, with one persistent volume per node. Create the secret, and then apply this file:
#   umask 077
#   echo "firecloud.security.users = [\"admin $(firecloud hash-password) admin\", \"clients - write\"]" > users.conf   # type at least 8 characters
#   kubectl create secret generic firecloud --from-literal=members="$(firecloud new-secret)" --from-file=users.conf
#   kubectl apply -f kubernetes.yaml
# Redis and HTTP clients log in as one of these users. The health probes need no login.
# To change the users, edit users.conf and update the secret. Each node reloads the file when the kubelet has refreshed it:
#   kubectl patch secret firecloud -p "{\"data\":{\"users.conf\":\"$(base64 < users.conf | tr -d '\n')\"}}"
# Library clients use the secret that `firecloud client-secret` derives from the cluster secret, with the rights of the user "clients".
# For TLS, mount a kubernetes.io/tls secret with defaultMode 0440 and without subPath, and set FIRECLOUD__SECURITY__TLS__CERTIFICATE
# and FIRECLOUD__SECURITY__TLS__KEY to the paths of its files. The health probes need no change.
# Only pods in this namespace with the label firecloud-client: "true" can connect. See the NetworkPolicy below.
apiVersion: v1
kind: Service
metadata:
  name: firecloud
  labels: { app.kubernetes.io/name: firecloud }
spec:
  # This headless service gives each node a DNS name. The names are published early, because nodes need them to become ready.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: firecloud }
  ports:
    - { name: nodes, port: 8808, protocol: UDP }
    - { name: http, port: 9808, protocol: TCP }
---
apiVersion: v1
kind: Service
metadata:
  name: firecloud-redis
  labels: { app.kubernetes.io/name: firecloud }
spec:
  # This service balances Redis connections across all ready nodes.
  selector: { app.kubernetes.io/name: firecloud }
  ports:
    - { name: redis, port: 6379, targetPort: redis, protocol: TCP }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: firecloud
  labels: { app.kubernetes.io/name: firecloud }
spec:
  # The policy needs a network plugin that enforces it. The kubelet's health probes are always allowed.
  podSelector:
    matchLabels: { app.kubernetes.io/name: firecloud }
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/name: firecloud } }
        - podSelector: { matchLabels: { firecloud-client: "true" } }
      ports:
        - { port: 8808, protocol: UDP }
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/name: firecloud } }
      ports:
        - { port: 8908, protocol: UDP }
    - from:
        - podSelector: { matchLabels: { firecloud-client: "true" } }
      ports:
        - { port: 7379, protocol: TCP }
        - { port: 9808, protocol: TCP }
    # Prometheus reads the metrics from a namespace with this label.
    - from:
        - namespaceSelector: { matchLabels: { firecloud-monitoring: "true" } }
      ports:
        - { port: 9808, protocol: TCP }
  egress:
    # A node also sends datagrams to library clients, which use any UDP port.
    - to:
        - podSelector: { matchLabels: { app.kubernetes.io/name: firecloud } }
        - podSelector: { matchLabels: { firecloud-client: "true" } }
      ports:
        - { protocol: UDP }
    # The nodes resolve the names of the members. The destination is open, because the location of the resolver varies.
    - ports:
        - { port: 53, protocol: UDP }
        - { port: 53, protocol: TCP }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: firecloud
  labels: { app.kubernetes.io/name: firecloud }
spec:
  # The cluster keeps its quorum if any single node is unavailable.
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: firecloud }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: firecloud
  labels: { app.kubernetes.io/name: firecloud }
spec:
  serviceName: firecloud
  # Changing the number of replicas also requires `firecloud member add` or `firecloud member remove`. See docs/operations/deployment.md.
  replicas: 4
  # Start all pods in parallel, because no pod becomes ready until all members have bootstrapped the cluster.
  podManagementPolicy: Parallel
  selector:
    matchLabels: { app.kubernetes.io/name: firecloud }
  template:
    metadata:
      labels: { app.kubernetes.io/name: firecloud }
    spec:
      terminationGracePeriodSeconds: 30
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 1654
        runAsGroup: 1654
        fsGroup: 1654
        seccompProfile: { type: RuntimeDefault }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: { app.kubernetes.io/name: firecloud }
      containers:
        - name: node
          image: firecloud:1.0.0-rc.1
          args: [serve, --config, /run/firecloud/users.conf]
          workingDir: /home/app
          ports:
            - { name: nodes, containerPort: 8808, protocol: UDP }
            - { name: control, containerPort: 8908, protocol: UDP }
            - { name: redis, containerPort: 7379, protocol: TCP }
            - { name: http, containerPort: 9808, protocol: TCP }
          env:
            - name: FIRECLOUD__NODE
              valueFrom: { fieldRef: { fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']" } }
            # DNS can still have the address of the previous pod.
            - name: AKKA__REMOTE__FIRECLOUD_UDP__BIND_HOSTNAME
              valueFrom: { fieldRef: { fieldPath: status.podIP } }
            - name: FIRECLOUD__MEMBERS
              value: firecloud-0.firecloud:8808,firecloud-1.firecloud:8808,firecloud-2.firecloud:8808,firecloud-3.firecloud:8808
            - { name: FIRECLOUD__CONTROL__PORT, value: "8908" }
            - { name: FIRECLOUD__RESP__LISTEN, value: "*:7379" }
            - { name: FIRECLOUD__HTTP__LISTEN, value: "*:9808" }
            - name: FIRECLOUD__SECURITY__SECRETS
              valueFrom: { secretKeyRef: { name: firecloud, key: members } }
            - { name: FIRECLOUD__SECURITY__DERIVED_CLIENT_SECRET, value: "on" }
          # A node without a quorum still passes the liveness probe, because a restart would not restore the quorum.
          livenessProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 10, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: http }, periodSeconds: 2, timeoutSeconds: 2 }
          startupProbe: { httpGet: { path: /livez, port: http }, periodSeconds: 2, failureThreshold: 300 }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /home/app }
            - { name: tmp, mountPath: /tmp }
            # Kubernetes would not update a mount with subPath.
            - { name: users, mountPath: /run/firecloud, readOnly: true }
      volumes:
        - name: users
          secret: { secretName: firecloud, defaultMode: 0440, items: [{ key: users.conf, path: users.conf }] }
        - { name: tmp, emptyDir: {} }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
