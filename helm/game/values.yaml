image: ""
replicas: 3
resources: {}
# Of the game's container. With these values, the pod passes Pod Security `restricted`.
securityContext:
  allowPrivilegeEscalation: false
  capabilities: {drop: [ALL]}
# Lets the agent's reload command signal the game. The game can then read the agent's keys through /proc.
shareProcessNamespace: false

# Any value of the `cairn` chart. Its podLabels, podAnnotations, priorityClassName and pull secrets apply to the game's pod.
cairn:
  channels: []
  # Secret with root.pub, keys.list and cluster.key.
  trust: {secret: ""}
  agents:
    mode: sidecar
    # The controllers' headless Service, such as cairn-controllers.cairn.svc:7601.
    seeds: []
    # For a game without an SDK: a URL that shows its health, such as http://127.0.0.1:8081/health.
    health: {url: ""}
  # The controllers and the bridge run in one separate release of the `cairn` chart.
  bridge: {enabled: false}
