# To change a setting of an installed release and keep the others, run:
#
#   helm upgrade RELEASE CHART --reset-then-reuse-values --set KEY=VALUE

# The number of members. Use an odd number: three tolerate one failure, and five tolerate two. Change it with an
# upgrade, which adds or removes members as needed. Do not use `kubectl scale`.
replicas: 3

image:
  repository: localhost/trimaran
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets with registry credentials.
  pullSecrets: []

# The consensus protocol: raft, paxos or zab. It cannot be changed later.
protocol: raft

# Whether pods with empty volumes may create a new cluster.
#   auto   Only when the release is installed without existing volumes, or when an upgrade or a reinstall corrects such
#          an installation. If it is unclear whether a cluster has formed in between, the chart asks you to decide.
#   never  The pods only join an existing cluster.
bootstrap: auto

# Overrides a safety check. Helm keeps values from one upgrade to the next, so each override takes the number of the one
# revision that it applies to. That is 1 for an installation, and the check's error message gives it for an upgrade.
# Pass these with --set, and never keep them in a values file, since revisions start at 1 again after an uninstall.
force:
  # Creates an empty cluster even though volumes exist, for example because you created them yourself.
  bootstrap: 0
  # Restarts the members while one of them is down, which could cost the cluster its quorum.
  restart: 0
  # Generates a new CA and certificate for existing data, if their Secret was lost.
  newCA: 0

# The APIs that the Service exposes. With `auth` enabled, anonymous clients can neither read nor write data.
apis:
  # Port 2379, which also serves the dashboard and the `trimaran` command. If it is off, members still use this port
  # among themselves.
  etcd: true
  # Port 2181.
  zookeeper: false
  # Port 8501, or 8500 without TLS.
  consul: false

# TLS for clients and peers. It cannot be turned on or off later. By default, the chart generates a CA and a certificate
# that are valid for ten years, and keeps them when the release is uninstalled.
tls:
  enabled: true
  # A Secret with tls.crt, tls.key and ca.crt. The certificate must allow both server and client authentication, and
  # cover *.NAME-peers.NAMESPACE.svc and the names that your clients use.
  existingSecret: ""
  # Requests the certificate from this cert-manager issuer, e.g. {name: my-ca, kind: ClusterIssuer}. The issuer must
  # provide ca.crt. Members trust each other based on that CA, so do not let others obtain these names from it.
  issuerRef: {}
  # Additional DNS names for the certificate. A generated certificate only gets those of the first installation.
  extraNames: []

# Creates the user `root` and enables authentication. By default, the chart generates the password, and keeps it when
# the release is uninstalled. It can be turned on later, but not off.
auth:
  enabled: true
  # A Secret with the key `password`, without a trailing newline.
  existingSecret: ""

encryption:
  # Encrypts the volumes with the master key in this Secret, under the key `master.key`.
  existingSecret: ""

# The size limit of each keyspace. A higher limit needs more memory and larger volumes. See docs/deploy/sizing.md.
quota: 512MiB

resources:
  requests: {cpu: 250m, memory: 2Gi}
  limits: {memory: 2Gi}

# The volume of each member. An upgrade alone cannot change these settings. It is rejected with the commands that do,
# which are also under "Grow the volumes" in docs/deploy/kubernetes.md.
storage:
  size: 4Gi
  # Defaults to the cluster's default class. Every write waits for a sync, so prefer SSDs.
  className: ""

# Saves and verifies backups on a schedule.
backup:
  # The PersistentVolumeClaim to store them in. Backups are off until this is set.
  existingClaim: ""
  schedule: "0 * * * *"
  keep: 24
  # The age or SSH public keys to encrypt them to. If the volumes are encrypted, set these or `allowPlaintext`.
  recipients: []
  allowPlaintext: false

# Creates the cluster from a backup instead of starting empty. Only `helm install` restores, and upgrades ignore this.
restore:
  # The PersistentVolumeClaim that holds the backup.
  existingClaim: ""
  # The path of the backup within that volume.
  file: ""
  # For an encrypted backup, a Secret with a recipient's private key under the key `key.txt`.
  identitySecret: ""

# These require the Prometheus operator.
monitoring:
  serviceMonitor: false
  # The alerts cover all Trimaran and etcd clusters that Prometheus scrapes, so enable them in only one release.
  alerts: false
  # Labels that make Prometheus select the two resources.
  labels: {}

# Restricts the peer port to members. Has no effect unless your network plugin enforces NetworkPolicies.
networkPolicy:
  enabled: true
  # NetworkPolicy peers that may use the APIs, e.g. [{podSelector: {matchLabels: {app: web}}}]. Empty allows all.
  clients: []

# Additional flags for `trimaran server`, e.g. [--log-level=debug].
extraArgs: []
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
# How to treat pods that cannot be spread evenly over zones and nodes: ScheduleAnyway or DoNotSchedule.
whenUnspreadable: ScheduleAnyway
clusterDomain: cluster.local
