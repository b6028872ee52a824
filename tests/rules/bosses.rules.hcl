# For tests that need only some rule set. An unoptimised agent takes seconds to compile the example's rules.
ruleset "treasure_hunt" {
  dialect = 1
  context = "treasure_hunt@1"
}

trigger "kill" { fields = { level = int(1, 100) } }

rule "reward" {
  on   = kill
  when = trigger.level > 1
  emit "loot" { weight = 400 }
}

timer "tide_tick" {
  every  = "1s"
  missed = "fire"
}

rule "tide_moves" {
  on = timer.tide_tick
  broadcast "tide.tick" { zone = "reef" }
}
