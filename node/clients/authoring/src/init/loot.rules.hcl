# What a chest gives.

# Entries are drawn by weight: of 100 chests about 2 hold a crown, from level 10 on.
loot_table "chest" {
  entry "coin" {
    weight = 80
    count  = [5, 20]
  }
  entry "potion" { weight = 18 }
  entry "crown" {
    weight = 2
    when   = trigger.level >= 10
  }
}

rule "chest_loot" {
  on = chest_open
  emit "drop" {
    table = chest
    count = 1
  }
}
