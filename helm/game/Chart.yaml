apiVersion: v2
name: game
description: An example game server with a Cairn agent as its sidecar
type: application
version: 0.12.0
appVersion: 1.0.0
kubeVersion: ">=1.29.0-0"
dependencies:
  - name: cairn
    version: 0.12.0
    repository: file://../cairn
