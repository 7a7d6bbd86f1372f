# One release runs one Region. docs/kubernetes.md has the steps.

# The resources have the release's name, followed by nameOverride or by the alias of a dependency. fullnameOverride
# replaces the whole name. The volumes belong to the name, so never change it for a running Region.
nameOverride: ""
fullnameOverride: ""

image:
  # Required: where you have pushed the image of deploy/Dockerfile.
  repository: ""
  # Default: the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Required: the Secret with the Region's directory from `meridian init` or `meridian region add`.
existingSecret: ""

# The Region's name, as in node.toml. The ServiceMonitor makes it the label `instance`, by which alerts and panels name
# the Region. Default: tls.certManager.region, or else the name of the resources.
region: ""

# Keys of node.toml that take precedence over the file in the Secret, such as `log: {filter: debug}`.
settings: {}

# The node's certificate is the one in existingSecret, unless one of these replaces it. The trusted CA is always
# ca.pem in existingSecret.
tls:
  # A Secret with tls.crt and tls.key.
  existingSecret: ""
  certManager:
    enabled: false
    # An issuer that signs under the cluster's CA: name, and optionally kind and group.
    issuerRef: {}
    # As in node.toml. They are the certificate's identity.
    clusterId: ""
    region: ""
    # Further names under which clients reach the API. Those of the API's Service are included.
    dnsNames: []
    ipAddresses: []
    duration: 2160h

api:
  # A Secret with tls.crt and tls.key for the AWS KMS API alone, for example from a public CA.
  existingSecret: ""
  service:
    type: ClusterIP
    port: 8710
    annotations: {}
    labels: {}
    # The clients' networks. The network policy admits them too.
    loadBalancerSourceRanges: []
    # Default: Local for a LoadBalancer. It keeps the clients' addresses, which the network policy, aws:SourceIp and the
    # audit log need.
    externalTrafficPolicy: ""
    # Also accepted, as in a Service: nodePort, loadBalancerClass, loadBalancerIP, allocateLoadBalancerNodePorts,
    # healthCheckNodePort, clusterIP, externalIPs, ipFamilies and ipFamilyPolicy.

# The external key store for AWS KMS (docs/integrations.md#keys-for-awss-own-services).
xks:
  enabled: false
  # A Secret with tls.crt and tls.key from a public CA. Default: the API's certificate.
  existingSecret: ""
  service:
    # AWS must reach it, usually through a LoadBalancer. The further fields are as in api.service.
    type: ClusterIP
    port: 443
    annotations: {}
    labels: {}

# The gRPC services, which other Regions and operators must reach under this Region's address in node.toml.
peer:
  service:
    type: ClusterIP
    port: 8720
    # These and the further fields are as in api.service. networkPolicy.peerFrom does not follow the ranges.
    annotations: {}
    labels: {}
    loadBalancerSourceRanges: []
    externalTrafficPolicy: ""

data:
  size: 10Gi
  # Default: that of the Kubernetes cluster. "-" binds a volume without a class.
  storageClass: ""

# What happens to old audit records. Choose before production: by default nothing is removed, and a Region with a full
# data volume refuses every request. At 1,000 requests a second the log grows by 12 GB a day; see docs/sizing.md.
audit:
  # "archive" moves old records to the archive volume, and "expire" deletes them. Empty: node.toml in existingSecret decides.
  retention: ""
  # What is old: more than this many bytes, or older than this many days. With both 0, the log keeps half of its volume.
  keepBytes: 0
  keepDays: 0
  # The volume for "archive". `helm uninstall` keeps its claim.
  archive:
    size: 100Gi
    storageClass: ""
    # A claim of your own instead.
    existingClaim: ""

# The backup folder. Disable it only for a cluster from `meridian init --no-backup`, which needs that.
backups:
  enabled: true
  size: 10Gi
  # Choose storage that does not fail together with the data. On the data's file system, the Region is not backed up.
  storageClass: ""

# A verified copy of the audit logs of all Regions, in a pod on another Kubernetes node than this Region's.
auditMirror:
  # The Secret with the directory `mirror-operator` of `meridian init`. Without it no mirror runs.
  existingSecret: ""
  size: 50Gi
  # Choose storage that does not fail together with the data.
  storageClass: ""
  # As under `audit`, with keepBytes for each Region. By default nothing is removed, and a full mirror stores no more records.
  retention: ""
  keepBytes: 0
  keepDays: 0
  archive:
    size: 500Gi
    storageClass: ""
    existingClaim: ""
  resources:
    requests: {cpu: 50m, memory: 64Mi}

# A CronJob that copies the backup folder and the archives to a bucket (docs/backups.md). The bucket must not be encrypted
# with this cluster's keys.
bucket:
  # The Secret with an rclone.conf that has a remote named `bucket`. Without it no job runs.
  existingSecret: ""
  schedule: "17 * * * *"
  # The image needs a shell and its basic commands besides rclone.
  image: docker.io/rclone/rclone:1.73.3
  # For each container. A Job has one for each folder.
  resources:
    requests: {cpu: 50m, memory: 64Mi}

# A Region is one pod, so an eviction stops the Region. With 0, a drain waits until you delete the pod.
disruptionBudget:
  enabled: true
  maxUnavailable: 0

networkPolicy:
  enabled: true
  # Who may connect to each port, as `from` of a NetworkPolicy. An empty list admits every source.
  apiFrom: [{podSelector: {}}]
  peerFrom: []
  xksFrom: []
  # Metrics have no authentication. Add the namespace of Prometheus.
  metricsFrom: [{podSelector: {}}]
  # Rules for outgoing connections. Without any, all are allowed.
  egress: []

serviceMonitor:
  enabled: false
  interval: 30s
  labels: {}

# Some alerts compare Regions: enable the rules once, where Prometheus has the metrics of all Regions.
prometheusRule:
  enabled: false
  labels: {}

# Adds CAP_IPC_LOCK, which keeps keys out of swap. The pod security levels restricted and baseline forbid it.
lockMemory: false

# Additions to the node's pod in Kubernetes' own form, for example for an HSM's module, its settings and its client daemon.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
extraInitContainers: []
extraContainers: []

# For the node. The mirror and the Jobs have auditMirror.resources and bucket.resources.
resources:
  requests: {cpu: 250m, memory: 256Mi}
# Must exceed limits.shutdown_drain_ms, which the chart sets to 5 s, by 20 s.
terminationGracePeriodSeconds: 30

# The remaining values apply to the pods of the node, the mirror and the Jobs.

# Set an ID to null where the platform assigns it.
podSecurityContext:
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  supplementalGroups: []
podAnnotations: {}
podLabels: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
# The mirror and the Jobs take only nodeAffinity, because they have their own affinity to the node's pod.
affinity: {}
