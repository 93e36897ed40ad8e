# Number of pods. You can change it at any time: new pods join the cluster, and pods that leave
# first hand their data to the others. A new cluster needs all its initial members.
replicas: 3

cluster:
  # These apply only to a new cluster. After `tuplet cluster replicas`, set the same replicationFactor.
  # Number of pods that bootstrap the cluster.
  initialMembers: 3
  # Replicas of each partition. With three, any one pod can fail.
  replicationFactor: 3

# Processes in each pod, 1 to 32, or auto: one for each core, as far as `resources.limits` allow.
# A process uses one core. See docs/guides/cores.md.
processes: 1

# Interval of the heartbeats between nodes, 100ms to 500ms. A node that misses 10 of them counts as
# failed. Raise it if the zones are far apart or the machines are slow.
heartbeat: 100ms

image:
  repository: tuplet
  # Default: the version of the server that this chart was made for. A number needs quotes, or
  # --set-string.
  tag: ""
  # Such as sha256:0123…, used instead of the tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Names of the objects begin with RELEASE-tuplet, or with RELEASE if it contains `tuplet`. These
# replace `tuplet` or the whole name. They cannot be changed after the installation.
nameOverride: ""
fullnameOverride: ""
# More labels for all objects.
commonLabels: {}

# Before an upgrade, check that the new version supports the level of the cluster. Turn this off to
# repair a cluster that does not answer.
upgradeCheck: true

# More options of `tuplet serve`, such as --event-bytes=0.
extraArgs: []
# More environment variables, such as NODE_OPTIONS.
extraEnv: []
# More volumes and their places in the container, such as a backup to restore.
extraVolumes: []
extraVolumeMounts: []
# Containers that run before the server starts.
initContainers: []

# A server can fill three quarters of its memory limit, so request the whole limit. Otherwise
# Kubernetes evicts the pod when its machine runs low on memory.
resources:
  requests: { cpu: 500m, memory: 2Gi }
  limits: { memory: 2Gi }

persistence:
  size: 20Gi
  # Default: the default storage class. Prefer local SSDs.
  storageClass: ""
  accessModes: [ReadWriteOnce]

auth:
  # Access control: each client needs a token or a certificate.
  enabled: true
  # Secret with the administrator's token in `token`. By default the chart creates it.
  existingSecret: ""

# By default the chart creates all CAs and certificates. They are valid for 10 years.
tls:
  # Let cert-manager create and renew them. Tools that render the chart without access to the
  # cluster, such as Argo CD, need this and auth.existingSecret.
  certManager: false
  # Connections between pods.
  nodes:
    # Secret with ca.crt, tls.crt and tls.key. Its CA must sign nothing but this certificate.
    existingSecret: ""
  # Connections of clients.
  clients:
    enabled: true
    # Users that get a certificate, each in a secret NAME-user-USER with ca.crt, tls.crt and tls.key.
    users: []
    # More names for the certificate of the servers, such as tuplet.example.com for a load balancer.
    dnsNames: []
    # Secret with ca.crt, tls.crt and tls.key. The certificate must contain the name of the service,
    # such as tuplet.default.svc: otherwise `tuplet` fails in the pods, and a pod that leaves cannot
    # hand over its data.
    existingSecret: ""
    # Issuer of cert-manager for the certificates, such as { kind: ClusterIssuer, name: internal }.
    issuerRef: {}
    # Whether clients can use a certificate of ca.crt instead of a token: none, optional or required.
    # Default: optional with a CA of the chart, otherwise none.
    clientAuth: ""

# Spaces, roles and users to create or change after each installation and upgrade: the text of a file
# for `tuplet apply`. Set it with --set-file apply=cluster.yaml.
apply: ""

scaler:
  # Runs `tuplet scaler`, which tells KEDA how many jobs wait. Add `scaler` to tls.clients.users, and
  # give this user the right to read the jobs.
  enabled: false
  # Templates that KEDA can use although they test the content of jobs, such as "mail,urgent,...".
  allow: []
  # Only pods in this namespace can reach the scaler.
  kedaNamespace: keda
  # Secret with tls.crt and tls.key for the scaler, and ca.crt. KEDA then needs a certificate of this CA.
  tlsSecret: ""

service:
  type: ClusterIP
  annotations: {}

serviceAccount:
  # Default: the chart creates one. It may read the StatefulSet, so that a pod knows whether it leaves.
  name: ""
  annotations: {}

podDisruptionBudget:
  enabled: true
  # Keep 1, unless cluster.replicationFactor is 5 or more.
  maxUnavailable: 1

networkPolicy:
  # Only pods of this release can act as nodes.
  enabled: true
  # Peers that can connect as clients, as in a NetworkPolicy. Default: all.
  clients: []
  # Peers that can read metrics. Default: pods of Prometheus, which have the label
  # app.kubernetes.io/name=prometheus.
  monitoring: []

serviceMonitor:
  enabled: false
  interval: 30s
  # Default: the namespace of the release.
  namespace: ""
  labels: {}

prometheusRule:
  enabled: false
  # Default: the namespace of the release.
  namespace: ""
  labels: {}
  # Address of your copy of docs/reference/alerts.md. Each alert then links to its section.
  runbookUrl: ""

grafanaDashboard:
  # A ConfigMap for the sidecar of Grafana.
  enabled: false
  labels: { grafana_dashboard: "1" }

# Longest time that a pod may need to hand over its data when it leaves. A restart takes seconds.
terminationGracePeriodSeconds: 3600
# Default: restart one pod after the other.
updateStrategy: {}

# Default: user, group and fsGroup 1000. OpenShift chooses them itself: set { runAsNonRoot: true }.
podSecurityContext: {}

# Default: spread the pods over zones, if possible.
topologySpreadConstraints: []
nodeSelector: {}
tolerations: []
# Default: each pod needs its own machine, so that one failure cannot take two replicas. For a test
# on fewer machines, set { podAntiAffinity: {} }.
affinity: {}
priorityClassName: ""
podAnnotations: {}
podLabels: {}
