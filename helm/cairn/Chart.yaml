apiVersion: v2
name: cairn
description: Cairn controllers and agents, which distribute rules to live games, and the bridge that deploys rules from Helm
type: application
version: 0.12.0
appVersion: 0.12.0
kubeVersion: ">=1.20.0-0"
