image: ""
replicas: 3
resources: {}

cairn:
  channels: []
  trust: {secret: ""}
  etcd: {endpoints: []}
  agents: {mode: sidecar}
  # The bridge runs in one separate release of the `cairn` chart.
  bridge: {enabled: false}
