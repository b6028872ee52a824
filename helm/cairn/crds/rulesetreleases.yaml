apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: rulesetreleases.cairn.rules
spec:
  group: cairn.rules
  names:
    kind: RulesetRelease
    listKind: RulesetReleaseList
    plural: rulesetreleases
    singular: rulesetrelease
    shortNames: [rsr]
    categories: [cairn]
  scope: Namespaced
  versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
      additionalPrinterColumns:
        - {name: Channel, type: string, jsonPath: .spec.channel}
        - {name: Desired, type: string, jsonPath: .status.desired}
        - {name: Active, type: integer, jsonPath: .status.active}
        - {name: Rejected, type: integer, jsonPath: .status.rejected}
        - {name: Nodes, type: integer, jsonPath: .status.nodes}
        - {name: Ready, type: string, jsonPath: '.status.conditions[?(@.type=="Ready")].status'}
        - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
        - {name: Message, type: string, priority: 1, jsonPath: '.status.conditions[?(@.type=="Ready")].message'}
      schema:
        openAPIV3Schema:
          description: The desired version of a rule set on a channel. Each change starts one rollout.
          type: object
          required: [spec]
          properties:
            spec:
              type: object
              required: [channel, version]
              properties:
                channel:
                  description: The channel, RULESET/NAME.
                  type: string
                  pattern: '^[^/\s]+/[^/\s]+$'
                  maxLength: 256
                version: &version
                  description: A published version.
                  type: string
                  pattern: '^[0-9]+\.[0-9]+\.[0-9]+([-+][0-9A-Za-z.+-]+)?$'
                  maxLength: 64
                allowBreaking:
                  description: Release the version even if it breaks triggers that running games use.
                  type: boolean
                rollout:
                  description: The staged rollout of a release. If omitted, and in a rollback, all nodes update at once.
                  type: object
                  required: [steps]
                  properties:
                    steps:
                      description: The nodes that each step adds, such as 10%, zone=NAME or label=NAME.
                      type: array
                      minItems: 1
                      maxItems: 16
                      items: {type: string, pattern: '^([0-9.]+%|(zone|label)=\S+)$'}
                    bake:
                      description: How long a step must stay healthy before the next one starts.
                      type: string
                      pattern: &duration '^([0-9]+(ms|s|m|h|d))+$'
                      default: 5m
                    manual:
                      description: Advance only on `cairn rollout promote`.
                      type: boolean
                    maxFailing:
                      description: >-
                        Failing nodes tolerated before an automatic rollback: a count, or a percentage of the
                        step's nodes. The default is 0.
                      x-kubernetes-int-or-string: true
                      minimum: 0
                      maximum: 65535
                      pattern: '^([0-9]{1,5}|(100(\.00?)?|[0-9]{1,2}(\.[0-9]{1,2})?)%)$'
                    maxRefused:
                      description: Fail a node whose evaluation error rate rises by more than this. The default is 1%.
                      type: string
                      pattern: '^(100(\.00?)?|[0-9]{1,2}(\.[0-9]{1,2})?)%$'
                    maxP99:
                      description: Fail a node whose p99 evaluation latency exceeds this, such as 2ms.
                      type: string
                      pattern: *duration
                    minEvaluations:
                      description: Hold a step until its canaries have seen this many successful evaluations.
                      x-kubernetes-int-or-string: true
                      minimum: 1
                      pattern: '^[1-9][0-9]{0,8}$'
                    minRequests:
                      description: Hold a step until its canaries have answered this many requests.
                      x-kubernetes-int-or-string: true
                      minimum: 1
                      pattern: '^[1-9][0-9]{0,8}$'
                    maxSlowdown:
                      description: Judge requests like failed ones beyond this multiple of their normal 95th percentile, such as 3x.
                      type: string
                      pattern: '^(100|[1-9][0-9]?([.][0-9]{1,2})?)x$'
                    gates:
                      description: Roll back if one of these metric gates, defined in the controllers' settings, is breached.
                      type: array
                      maxItems: 8
                      items: {type: string, pattern: '^[A-Za-z0-9_-]{1,32}$'}
                    noGameGates:
                      description: Ignore crashed games, hung games and health probes; the other gates still apply.
                      type: boolean
                    onStall:
                      description: Response to a stalled step. The default is hold.
                      type: string
                      enum: [hold, rollback]
                    progressDeadline:
                      description: Report a step as stalled after this time, excluding bake time. The default is 10m.
                      type: string
                      pattern: *duration
                override:
                  description: >-
                    A version that takes precedence over spec.version while this field is set. Set it manually
                    in an emergency; no chart renders it.
                  type: object
                  required: [version, reason]
                  properties:
                    version: *version
                    reason:
                      description: The reason, recorded in the channel's history.
                      type: string
                      minLength: 1
                      maxLength: 1024
            status:
              description: Written by the bridge.
              type: object
              # A bridge of the previous release writes further fields, here and in each of the specs.
              x-kubernetes-preserve-unknown-fields: true
              # Keeps clients that wait from treating an unreconciled object as ready.
              default:
                observedGeneration: -1
                conditions:
                  - type: Ready
                    status: Unknown
                    reason: Pending
                    message: no bridge has reconciled it yet; a bridge watches only its own namespace
                    lastTransitionTime: "1970-01-01T00:00:00Z"
              properties:
                observedGeneration:
                  description: The metadata.generation that this status describes.
                  type: integer
                  format: int64
                observedUid:
                  description: The metadata.uid, once that generation has been applied or dropped. Absent while it is queued.
                  type: string
                desired:
                  description: The version that this object requests.
                  type: string
                specs:
                  description: Up to ten recent specs, latest first. They show which versions are earlier than the live one.
                  type: array
                  items:
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                    properties:
                      generation: {type: integer, format: int64}
                      channel: {type: string}
                      version:
                        description: Absent if the spec had an override.
                        type: string
                      override:
                        type: object
                        properties:
                          version: {type: string}
                          id:
                            description: A digest of the override's version and reason.
                            type: string
                          heldBack:
                            description: The value of spec.version.
                            type: string
                          outdated:
                            description: Whether spec.version has changed since this override was set.
                            type: boolean
                      seenAt:
                        description: The channel's generation when a bridge first compared it with this spec or a later one.
                        type: integer
                        format: int64
                active:
                  description: The number of nodes that serve it.
                  type: integer
                  format: int32
                rejected:
                  description: The number of nodes that rejected it.
                  type: integer
                  format: int32
                nodes:
                  description: The number of nodes that should currently serve it.
                  type: integer
                  format: int32
                conditions:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [type]
                  items:
                    type: object
                    required: [type, status, reason, message, lastTransitionTime]
                    properties:
                      type: {type: string}
                      status: {type: string, enum: ["True", "False", "Unknown"]}
                      observedGeneration: {type: integer, format: int64}
                      reason: {type: string}
                      message: {type: string}
                      lastTransitionTime: {type: string, format: date-time}
