# A rule set's chart as a Flux HelmRelease, for Flux 2.8 or later; see docs/gitops.md. It has not been run against
# Flux itself. Enable the feature gate CancelHealthCheckOnNewRevision, or a revert waits for the rollout that it reverts.
apiVersion: source.toolkit.fluxcd.io/v1
kind: OCIRepository
metadata:
  name: rules
  namespace: cairn
spec:
  interval: 1m
  url: oci://registry.example/charts/treasure_hunt
  ref:
    # Change this line to release a version or to roll back.
    tag: 1.4.2
  layerSelector:
    mediaType: application/vnd.cncf.helm.chart.content.v1.tar+gzip
    operation: copy
---
apiVersion: helm.toolkit.fluxcd.io/v2
kind: HelmRelease
metadata:
  name: rules
  namespace: cairn
spec:
  interval: 10m
  chartRef:
    kind: OCIRepository
    name: rules
  # `cairn chart package` prints this value. 65m fits --steps 1%,10%,100% --bake 10m.
  timeout: 65m
  # Waits for the RulesetRelease's Ready condition, and fails on Stalled.
  waitStrategy:
    name: poller
  upgrade:
    # Cairn rolls back a failed canary itself, and does not release that version on a retry.
    # The feature gate DefaultToRetryOnFailure overrides `retries`.
    remediation:
      retries: 0
