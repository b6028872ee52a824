# How many monsters come, and when there are more.

# A number to turn: change `default` and save. No range, no rule and no game has to change with it.
param "monsters_per_player" {
  type    = int
  default = 3
  range   = [0, 20]
  doc     = "monsters in a wave for each player"
}

# Every evening from eight to ten. Rules ask `active(rush_hour)`.
timer "rush_hour" {
  cron     = "0 20 * * *"
  zone     = "Europe/Paris"
  duration = "2h"
}

# `emit` answers the game that asked.
rule "wave_spawns" {
  on = wave_start
  emit "spawn" {
    monsters = trigger.players * param.monsters_per_player * (active(rush_hour) ? 2 : 1)
  }
}

# `broadcast` tells every game server at once.
rule "rush_begins" {
  on = timer.rush_hour
  broadcast "rush.begins" { text = "monsters_come_in_pairs" }
}
