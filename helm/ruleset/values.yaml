# The channel to deploy to, as RULESET/NAME, such as treasure_hunt/prod.
channel: ""

# Steps of the staged rollout of a version that was not live before, such as [1%, 10%, 100%]. Without steps,
# all nodes update at once. A rollback is always immediate.
steps: []
# How long each step must stay healthy before the next one starts.
bake: 5m
