# Data tables, plain files, and text and list parameters, with every type of cell.

enum "rarity" { values = ["common", "rare", "epic"] }

files "config" { from = "config" }

param "motd" {
  type    = text
  default = "Welcome,\n\"traveller\""
  override {
    zone  = "eu-west"
    value = "Bienvenue ! 🎉"
  }
  override {
    zone  = "eu-west"
    shard = "newcomers"
    value = ""
  }
}

param "rewards" {
  type    = list(int)
  range   = [-1000, 1000]
  default = [10, -20, 1000]
  override {
    shard = "newcomers"
    value = []
  }
}

param "tips" {
  type    = list(text)
  default = ["dodge", "", "déjà vu"]
}

param "tiers" {
  type    = list(rarity)
  default = ["rare"]
  override {
    from  = "2020-01-01T00:00:00Z"
    value = ["epic", "common", "rare"]
  }
}

data_table "weapons" {
  from = "weapons.json"
  key  = "id"

  column "id" { type = text }
  column "name" { type = text }
  column "rarity" { type = rarity }
  column "damage" { type = int(-5, 500) }
  column "weight" { type = decimal }
  column "reload" { type = duration }
  column "added" { type = instant }
  column "melee" { type = bool }
  column "serial" { type = int }
  column "tags" { type = list(text) }
  column "steps" { type = list(int) }
  column "tiers" { type = list(rarity) }
  column "upgrade" {
    references = data.weapons
    optional   = true
  }
  column "crit" {
    type     = int(0, 100)
    optional = true
  }
  column "slots" {
    type     = list(bool)
    optional = true
  }
  column "reforged" {
    type     = rarity
    optional = true
  }
}

data_table "levels" {
  from = "levels.csv"
  key  = "level"

  column "level" { type = int }
  column "coins" { type = int(0, 100000) }
  column "gems" {
    type     = int(0, 50)
    optional = true
  }
}

data_table "homes" {
  from = "homes.csv"
  key  = "zone"

  column "zone" { type = zone }
  column "host" { type = symbol }
}

data_table "stats" {
  from = "stats.csv"
  key  = ["tier", "class", "level", "hard"]

  column "class" { type = text }
  column "level" { type = int }
  column "tier" { type = rarity }
  column "hard" { type = bool }
  column "hp" { type = int }
}

data_table "waves" {
  from = "waves.csv"
  key  = []

  column "foes" { type = int }
}

# Each of these has changed since ../earlier in a way that its generated code must reject.
data_table "renamed" {
  from = "pairs.csv"
  key  = "a"

  column "a" { type = int }
  column "b" { type = int }
}

data_table "retyped" {
  from = "pairs.csv"
  key  = "a"

  column "a" { type = int }
  column "b" { type = int }
}

data_table "rekeyed" {
  from = "pairs.csv"
  key  = "a"

  column "a" { type = int }
  column "b" { type = int }
}

data_table "swapped" {
  from = "pairs.csv"
  key  = ["a", "b"]

  column "a" { type = int }
  column "b" { type = int }
}

data_table "loosened" {
  from = "pairs.csv"
  key  = "a"

  column "a" { type = int }
  column "b" {
    type     = int
    optional = true
  }
}
