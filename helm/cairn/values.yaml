# Use one values file for every environment, with the same names for secrets and services. Only `fleet`, `replicas`
# and `resources` may differ; `cairn drift` checks this.

# Channels that the agents serve, each as RULESET/NAME.
channels: []

# The fleet's identity: 32 hex digits, in quotes. With it, controllers that are rebuilt after a total loss recover their
# fleet instead of founding another. A new fleet takes `openssl rand -hex 16`; `cairn status -o json` shows that of an
# existing one. If empty, the first controller generates it.
fleet: ""

# Secret with root.pub, keys.list, cluster.key and controller.key, as created by `cairn keys new`. Only controllers
# get controller.key, so a release without any needs none. No pod gets any other file.
trust:
  secret: ""

# The coordinator, which orders the changes to each channel. Without endpoints, one controller with an embedded
# coordinator and a persistent volume runs the fleet.
etcd:
  endpoints: []
  prefix: /cairn
  # Secret with ca.crt (for https), tls.crt and tls.key (for `clientCertificate`), and an optional username
  # and password.
  secret: ""
  clientCertificate: false
  # Total size of the versions that are stored in etcd. Defaults to 64MiB.
  budget: ""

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
  # Pins the image, as sha256:HEX.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Environment variables of the agent and bridge containers, in the form of a container's `env`: any agent setting,
# or OTEL_* for tracing. A variable replaces the chart's own of the same name. Controllers have no games, so they do
# not get CAIRN_FILES, CAIRN_CHECK_FILES, CAIRN_ON_ACTIVATE, CAIRN_REWRITTEN_FILES, CAIRN_BUSY_EXIT_CODE,
# CAIRN_INSTANCES, CAIRN_SECRETS, CAIRN_NO_GAMES or CAIRN_HEALTH_*.
env: []
# For every pod.
podAnnotations: {}
podLabels: {}
priorityClassName: ""

controllers:
  # From 0 to 5. Defaults to 3 with etcd and to 1 without; to 0 with `agents.seeds` but no etcd, and in a subchart in
  # sidecar mode. With 0, the agents join through `agents.seeds`; without seeds, each is a controller and uses etcd.
  # replicas: 3

  # Whether controllers serve `channels` too. If false, they have no channel of their own, so commands need --channel
  # once the fleet has several. Recommended: false.
  serveChannels: true

  # Webhooks and metric gates by name, with the keys of their tables in cairn.toml, such as
  # `ops: {url_file: /etc/cairn/outbound/ops.url, format: slack}`. Ports other than 443 need `networkPolicy.egressPorts`.
  webhooks: {}
  gates: {}
  # Secret with their URLs, tokens and CA certificates, mounted at /etc/cairn/outbound in controllers only.
  secret: ""

  # A persistent volume for each controller, which keeps events and the versions over the etcd budget when all pods
  # are lost. An embedded controller always has one, and `cairn setup` enables it for the others. Kubernetes does not
  # let these values change after the install, which is why the default is false.
  persistence:
    enabled: false
    size: 4Gi
    # Defaults to the cluster's default storage class.
    storageClass: ""
  # The Service NAME-api, for `cairn publish` and other commands. Clients need TLS, and a key or a token.
  service:
    type: ClusterIP
    annotations: {}
  nodeSelector: {}
  tolerations: []
  # Defaults to `agents.resources`.
  resources: {}

agents:
  # daemonset: one agent per node, on the host network, where games reach it at 127.0.0.1:7600.
  # sidecar: one agent per game pod. The game's chart depends on this chart and includes its templates.
  # none: only the controllers and the bridge.
  mode: daemonset
  # Host directory, such as /run/cairn, in which DaemonSet agents share their socket and the live rules with game
  # pods that are not on the host network. The chart creates it. It holds no key.
  sharedDirectory: ""
  # Host directory that keeps a DaemonSet agent's identity, events and cursors when its pod is replaced. If empty, the
  # chart creates one for the fleet in /var/lib/cairn-agents. Your own must exist, and belong to user 65532. With
  # `none`, they are lost with the pod.
  hostDirectory: ""
  # Start the game before its sidecar has a version of every channel. For games that ship with fallback rules.
  startWithoutRules: false
  # A health probe for a server without an SDK. A canary passes only while it succeeds. Set `url` or `command`.
  health:
    # Such as http://127.0.0.1:8081/health or tcp://127.0.0.1:25565.
    url: ""
    # Runs in the agent's container, so it needs an image that has the program.
    command: ""
    # From 100ms to 5s.
    interval: 1s
    # Time that a server has to start or restart. With a sidecar, it includes the pull of the game's image.
    grace: 1m
    # Consecutive failures that fail a canary, in place of the grace for a restart. 0 sets no such limit.
    failures: 0
  # Seeds to join through, each as HOST:PORT, such as cairn-controllers.cairn.svc:7601. The controllers and
  # DaemonSet agents of this release are always included.
  seeds: []
  # Zone, shard and labels of all agents of this release. For different values, install a second release with
  # another nodeSelector, `seeds`, no controllers and no bridge.
  zone: ""
  shard: ""
  labels: []
  log: info
  nodeSelector: {}
  tolerations: []
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}

# The Kubernetes operator: rolls out the version of each RulesetRelease and reports progress in its status. It runs
# in each controller's pod.
bridge:
  enabled: true
  # Secret with bridge.key and bridge.policy, created by `cairn keys add` and `cairn keys allow`, or with an
  # operator.key, which is unrestricted.
  secret: ""
  # Applies only to a release without controllers, in which the bridge has pods of its own.
  replicas: 2
  resources:
    requests: {cpu: 50m, memory: 64Mi}
    limits: {memory: 512Mi}

metrics:
  # Serve /metrics on this port of every agent, without TLS or authentication. For DaemonSet agents it is a port of
  # the node.
  enabled: false
  port: 7602
  # For the Prometheus Operator, which may select objects by their labels. A PodMonitor enables the port.
  podMonitor:
    enabled: false
    interval: 30s
    labels: {}
  # A PrometheusRule with monitoring/alerts.yaml. Enable it in one release only.
  alerts:
    enabled: false
    labels: {}
  # A ConfigMap with monitoring/dashboard.json, for Grafana's dashboard sidecar.
  dashboard:
    enabled: false
    labels: {grafana_dashboard: "1"}

# A NetworkPolicy for the controllers' pods.
networkPolicy:
  enabled: true
  # Ports on which the bridge may connect to the API server.
  apiServerPorts: [443, 6443]
  # Other TCP ports to which the pods may connect. The defaults are those of an OpenTelemetry collector.
  egressPorts: [4317, 4318]
