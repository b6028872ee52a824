ruleset "treasure_hunt" {
  dialect = 1
  context = "hunt@1"
}

enum "rarity" { values = ["rare", "common"] }

trigger "kill" { fields = {} }

rule "cheer" {
  on = kill
  emit "shout" {}
}

param "motd" {
  type    = text
  default = "=1+1 <b>\u001b[31m\n"

  override {
    zone  = "eu"
    value = "Bienvenue 🎉"
  }
}

param "rates" {
  type    = list(decimal)
  range   = [-2.0, 10.0]
  default = [-1.5, 10.0]

  override {
    shard = "s1"
    value = []
  }
}

files "config" { from = "config" }

data_table "weapons" {
  from = "weapons.json"
  key  = "id"

  column "note" {
    type     = text
    optional = true
  }
  column "id" { type = text }
  column "damage" { type = int(-5, 1000) }
  column "price" { type = decimal }
  column "tags" { type = list(text) }
  column "steps" { type = list(int(0, 70000)) }
  column "rarity" {
    type     = rarity
    optional = true
  }
}

data_table "tiers" {
  from = "tiers.csv"
  key  = "rarity"

  column "rarity" { type = rarity }
  column "cooldown" { type = duration }
  column "tradable" { type = bool }
}

data_table "levels" {
  from = "levels.csv"
  key  = "level"

  column "level" { type = int }
  column "story" { type = text }
}
