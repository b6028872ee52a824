# What your game tells the rules. Every file of this folder may use what another one declares.

ruleset "my_game" {
  dialect = 1
  context = "my_game@1"
}

# A trigger is something that happens in the game; its fields are what the game sends with it.
# Ranges are promises: with them the compiler proves that no rule can overflow.
trigger "wave_start" {
  fields = { players = int(1, 100) }
}

trigger "chest_open" {
  fields = { level = int(1, 100) }
}
