apiVersion: v2
name: cairn
description: Agents of Cairn, which bring rules to live games, and the bridge that releases them by Helm
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.20.0-0"
