# The manual is docs/kubernetes.md. Running pods keep their settings until they are deleted, one at a time.

# The name of the StatefulSet. The names of all other objects begin with it. Default: the name of the release.
name: ""

# No registry has this image: push it to yours, and write its name here.
image: rondo:0.6.0
# Names of Secrets with the login to that registry.
imagePullSecrets: []

# The number of nodes. To change it later, see "Change the number of nodes" in the manual.
replicas: 3
# The cores of each node. This is its CPU limit, and its number of shards.
cores: 2
# A smaller CPU request than `cores`, such as 500m, for a cluster that shares its cores. Default: `cores`.
cpuRequest: ""
# The memory of each node, such as 8Gi. Default: 1Gi for each core.
memory: ""

# The volume of each node. Kubernetes does not let an upgrade change these two.
storage:
  size: 100Gi
  # It needs volumeBindingMode: WaitForFirstConsumer. Default: the default class of the Kubernetes cluster.
  className: ""

zones:
  # The pods are spread evenly over at least this many zones. With 0, zones are ignored.
  count: 3
  # Makes each node's zone its rack, so that the replicas of a key are in different zones. The pod needs the label
  # topology.kubernetes.io/zone for that, which Kubernetes sets from version 1.35 on.
  racks: true
  # On an earlier version: confirms that you or an admission webhook set that label.
  podsAreLabelled: false

# With false, several nodes may run on one machine, and fail together.
oneNodePerMachine: true
nodeSelector: {}
tolerations: []

clusterKey:
  # A Secret of your own with the entry cluster.key. Default: a Secret named like the StatefulSet, which the first
  # `helm install` creates unless it exists. The chart never changes or deletes it.
  secretName: ""

# Clients always use TLS. By default, the cluster's own authority issues the certificates.
tls:
  # A Secret with the entries tls.crt and tls.key, for a certificate of your own authority.
  secretName: ""
  # Further names by which clients reach the nodes, such as that of an ingress.
  extraHosts: []

# Set either `s3` or `volumeClaim`. With neither, the chart leaves the cluster's schedule as it is.
backups:
  # s3://BUCKET/PREFIX, optionally followed by ?endpoint=https://HOST:PORT
  s3: ""
  # A Secret with the entries AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. For a role, set `serviceAccountName` instead.
  credentialsSecret: ""
  # An existing claim that all pods can write (ReadWriteMany).
  volumeClaim: ""
  every: 1h
  keep: 14d

monitoring:
  # Adds the annotations prometheus.io/* to the pods.
  annotations: true
  podMonitor:
    # A Secret with the entries username, password and ca.pem. Creates a PodMonitor for the Prometheus operator.
    secretName: ""
    # The labels by which your Prometheus selects its PodMonitors.
    labels: {}
  # The peers that the network policy admits to the admin port.
  from:
    - { namespaceSelector: {}, podSelector: { matchLabels: { app.kubernetes.io/name: prometheus } } }

networkPolicy:
  enabled: true
  # Further peers that may use the ports for clients, such as other namespaces or the nodes of a standby.
  clients: []

# A Job founds a new cluster and sets the schedule of backups. With false, Helm prints those commands instead.
setupJob: true

# The DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local
serviceAccountName: ""
# A seccomp profile below /var/lib/kubelet/seccomp that allows io_uring. Default: the profile of the container runtime.
seccompProfile: ""

# The text of a configuration file: see docs/rondo.toml. The flags that the chart sets take precedence.
settings: ""
# Further flags of `rondo serve`, such as --log-format=json.
extraArgs: []
