# docs/operations/kubernetes.md describes the installation.

# The prefix of all resource names. The default is the release name, to which a subchart appends "-firecloud". Never change it
# after the installation, because it identifies the members and their volumes.
fullnameOverride: ""

# The number of cells, 1 to 16, with four pods each. See "Scale out" in docs/operations/kubernetes.md. Without a value, a new
# cluster has one cell, and the chart neither adds nor removes cells.
cells: null

image:
  # The name without a tag. The image is in no public registry, so this value is required.
  repository: ""
  # An empty string selects the version of the chart. A tag must name one version, so that a restart never upgrades a node.
  tag: ""
  pullSecrets: []
  # The image with which the chart's Job runs kubectl. An empty string selects one from registry.k8s.io.
  kubectl: ""

# The Secret with the keys "members" (the member secret) and "users.conf". Generate the password of each user with
# `firecloud new-password`, so that clients can log in to a restarted pod without delay.
secretName: firecloud

# If true, the nodes accept the client-secrets of users.conf instead of the secret that `firecloud client-secret` prints.
namedClientSecrets: false

tls:
  # If false, Redis and HTTP clients send their passwords and data unencrypted.
  enabled: true
  # A Secret of the type kubernetes.io/tls.
  secretName: firecloud-tls

placement:
  # The node label that names a failure zone. Use kubernetes.io/hostname if the workers fail independently.
  topologyKey: topology.kubernetes.io/zone
  # The number of zones that can run the pods. With four or more, each member of a cell gets a zone of its own.
  zones: 3
  nodeSelector: {}
  tolerations: []

# These values apply to all pods, including those of jobs.
podAnnotations: {}
podLabels: {}
priorityClassName: ""

storage:
  # To change the size of an existing cluster, see "Enlarge the volumes" in docs/operations/kubernetes.md.
  size: 10Gi
  # An empty string selects the default class.
  className: ""

resources:
  cpu: 500m
  # The request and the limit, as a whole number of Gi.
  memory: 2Gi

# A node needs up to 10 s to hand over its shards and to complete its requests.
terminationGracePeriodSeconds: 30

# With "automatic", Kubernetes replaces the pods after an update, and an admission policy keeps it from taking the quorum. That
# policy needs the right to create cluster-wide resources. With "manual", you delete each pod yourself.
updates: automatic

clusterDomain: cluster.local

# Further settings as environment variables, such as FIRECLOUD__LIMITS__VALUE: 2 MiB.
env: {}

networkPolicy:
  # Admits the pods in this namespace with the label firecloud-client: "true", and HTTP requests from the namespaces with the
  # label firecloud-monitoring: "true".
  enabled: true
  # The names of further namespaces whose pods are admitted if they have the client label.
  clientNamespaces: []

backup:
  enabled: true
  # If you change the interval, also change the alert FirecloudBackupTooOld.
  schedule: "0 3 * * *"
  keep: 7
  restic:
    # The Secret with restic's environment variables, such as RESTIC_REPOSITORY. See "Schedule backups" in
    # docs/operations/kubernetes.md. With an empty string, the backups go unencrypted to a volume in the same Kubernetes cluster.
    secretName: ""
    # An image with cp and a statically linked /usr/bin/restic. An empty string selects one from Docker Hub.
    image: ""
    # The ID of a lost cluster whose repository this one takes over after its restore. Leave it empty in a restore drill.
    replaces: ""
  # Without restic, the volume needs space for the retained backups and two more.
  size: 100Gi
  className: ""

restore:
  # "latest", the ID of a restic snapshot, or without restic the name of a file on the backup volume. If it is set, an
  # installation or upgrade runs a Job that restores the backup.
  file: ""
  # The options of `firecloud restore`, such as ["--prefix=jobs:", "--add-prefix=restored:"] or ["--resume"].
  options: []

prometheus:
  # Creates a PodMonitor, which logs in with the keys "prometheus-user" and "prometheus-password" of the Secret. With TLS, it
  # also needs the key "ca.crt" in the TLS Secret.
  enabled: false
  # The contents of a PrometheusRule: --set-file prometheus.rules=deploy/prometheus-alerts.yml
  rules: ""
  # The labels by which Prometheus selects both resources.
  labels: {}
