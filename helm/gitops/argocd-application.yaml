# A rule set's chart as an Argo CD Application; see docs/gitops.md.
apiVersion: argoproj.io/v1alpha1
kind: Application
metadata:
  name: rules
  namespace: argocd
spec:
  project: default
  source:
    # An OCI registry, without oci://.
    repoURL: registry.example/charts
    chart: treasure_hunt
    # Change this line to release a version or to roll back.
    targetRevision: 1.4.2
  destination:
    server: https://kubernetes.default.svc
    namespace: cairn
  syncPolicy:
    automated: {}
