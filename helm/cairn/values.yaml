# Use one values file for every environment, with the same names for secrets and services. Only `replicas` and
# `resources` may differ; `cairn drift` checks this.

# Channels that the agents serve, each as RULESET/NAME.
channels: []

# Secret with root.pub, keys.list, cluster.key and controller.key, as created by `cairn keys new`.
trust:
  secret: ""

# The coordinator, which orders the changes to each channel.
etcd:
  endpoints: []
  prefix: /cairn
  # Secret with ca.crt (for https), tls.crt and tls.key (for `clientCertificate`), and an optional username
  # and password.
  secret: ""
  clientCertificate: false

# Set `issuer.name` to use cert-manager certificates for mutual TLS instead of cluster.key.
certificates:
  issuer:
    name: ""
    kind: Issuer
    group: cert-manager.io

image:
  repository: localhost/cairn
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

agents:
  # daemonset: one agent per node, on the host network, where games reach it at 127.0.0.1:7600.
  # sidecar: one agent per game pod. The game's chart depends on this chart and includes its templates.
  # none: only the bridge.
  mode: daemonset
  # Host directory, owned by user 65532, that preserves a node's identity and events when its pod is deleted.
  # If empty, they are lost with the pod, and the next pod synchronizes from its peers.
  hostDirectory: ""
  # Seeds to join through in addition to etcd discovery, each as HOST:PORT. Except in sidecar mode, the agents
  # of this release are always included.
  seeds: []
  # Zone, shard and labels of all agents of this release. For different values, install a second release with
  # another nodeSelector.
  zone: ""
  shard: ""
  labels: []
  log: info
  nodeSelector: {}
  tolerations: []
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}

# The Kubernetes controller: rolls out the version of each RulesetRelease and reports progress in its status.
bridge:
  enabled: true
  # Secret with bridge.key and bridge.policy, created by `cairn keys add` and `cairn keys allow`, or with an
  # operator.key, which is unrestricted.
  secret: ""
  replicas: 2
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}

networkPolicy:
  enabled: true
  # Ports on which the bridge may connect to the API server.
  apiServerPorts: [443, 6443]
