# The channel to deploy to, as RULESET/NAME, such as treasure_hunt/prod.
channel: ""

# A version that may break running games, such as 1.4.2. The charts of other versions ignore it.
allowBreaking: ""

# Steps of the staged rollout of a release, such as [1%, 10%, 100%]. Without steps,
# all nodes update at once. A rollback is always immediate.
steps: []
# How long each step must stay healthy before the next one starts.
bake: 5m

# The gates of `cairn rollout`. They need steps. An empty gate has the value of the bridge's policy, or else its default.
# Advance only on `cairn rollout promote`.
manual: false
# Failing nodes tolerated before an automatic rollback: a count, or a percentage of the step's nodes. Default: 0.
# Set it in a larger fleet: one full disk or lost host would stop the rollout, and Helm never repeats it.
maxFailing: ""
# Fail a node whose evaluation error rate rises by more than this. Default: 1%.
maxRefused: ""
# Fail a node whose p99 evaluation latency exceeds this, such as 2ms. Off by default.
maxP99: ""
# Hold a step until its canaries have seen this many successful evaluations. Off by default.
minEvaluations: ""
# Hold a step until its canaries have answered this many requests. Off by default.
minRequests: ""
# Judge requests like failed ones beyond this multiple of their normal 95th percentile, such as 3x. Off by default.
maxSlowdown: ""
# Roll back if one of these metric gates, defined in the controllers' settings, is breached.
gates: []
# Ignore crashed games, hung games and health probes; the other gates still apply.
noGameGates: false
# Report a step as stalled after this time, excluding bake time. Default: 10m.
progressDeadline: ""
# Response to a stalled step: hold or rollback. Default: hold.
onStall: ""
