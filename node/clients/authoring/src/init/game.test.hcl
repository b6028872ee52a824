# `cairn test` runs these: what the game sends, and what the rules have to answer.
# A test names the `params` that it assumes, so that designers can change their defaults.

test "a wave grows with its players" {
  on     = wave_start
  params = { monsters_per_player = 3 }
  active = { rush_hour = false }
  cases = [
    { trigger = { players = 1 }, payload = { monsters = 3 } },
    { trigger = { players = 4 }, payload = { monsters = 12 } },
  ]
  expect "spawn" {}
}

test "twice as many come in the rush hour" {
  on      = wave_start
  trigger = { players = 4 }
  params  = { monsters_per_player = 3 }
  active  = { rush_hour = true }
  expect "spawn" { payload = { monsters = 24 } }
}

# To protect an entry's condition, add `not_eligible = [crown]` to the first case and `eligible = [crown]` to the second.
test "a chest is rolled once at any level" {
  on = chest_open
  cases = [
    { trigger = { level = 9 } },
    { trigger = { level = 10 } },
  ]
  expect "drop" { rolls = 1 }
}
