apiVersion: v2
name: game
description: A game server with an agent of Cairn beside it, to copy from
type: application
version: 0.3.0
appVersion: 1.0.0
kubeVersion: ">=1.29.0-0"
dependencies:
  - name: cairn
    version: 0.3.0
    repository: file://../cairn
