apiVersion: v2
name: ruleset
description: One version of a rule set, live on one channel
type: application
# Only appVersion selects the live version. `cairn chart package` sets both fields.
version: 0.0.0
appVersion: 0.0.0
