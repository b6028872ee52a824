# An earlier version of ../rules/content.rules.hcl. Code generated from it reads the current version.

ruleset "earlier" {
  dialect = 1
  context = "earlier@1"
}

# The values have since been reordered, and one was added.
enum "rarity" { values = ["rare", "common"] }

param "motd" {
  type    = text
  default = "Hello"
}

param "rewards" {
  type    = list(int)
  range   = [0, 10]
  default = [1]
}

param "tiers" {
  type    = list(rarity)
  default = ["rare"]
}

# Now a list of text.
param "tips" {
  type    = list(bool)
  default = [true]
}

# Now removed.
param "version" {
  type    = text
  default = "1"
}

# Columns have since been added and reordered, and `damage` has become required.
data_table "weapons" {
  from = "weapons.json"
  key  = "id"

  column "steps" { type = list(int) }
  column "rarity" { type = rarity }
  column "id" { type = text }
  column "tiers" { type = list(rarity) }
  column "melee" { type = bool }
  column "crit" {
    type     = int
    optional = true
  }
  column "name" { type = text }
  column "damage" {
    type     = int
    optional = true
  }
  column "upgrade" {
    references = data.weapons
    optional   = true
  }
  column "serial" { type = int }
  column "tags" { type = list(text) }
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
  from = "../rules/levels.csv"
  key  = "level"

  column "gems" {
    type     = int
    optional = true
  }
  column "coins" { type = int }
  column "level" { type = int }
}

data_table "stats" {
  from = "../rules/stats.csv"
  key  = ["tier", "class", "level", "hard"]

  column "class" { type = text }
  column "level" { type = int }
  column "tier" { type = rarity }
  column "hard" { type = bool }
  column "hp" { type = int }
}

data_table "waves" {
  from = "../rules/waves.csv"
  key  = []

  column "foes" { type = int }
}

# The key is now another enum.
data_table "homes" {
  from = "homes.csv"
  key  = "zone"

  column "zone" { type = rarity }
  column "host" { type = symbol }
}

data_table "renamed" {
  from = "../rules/pairs.csv"
  key  = "a"

  column "a" { type = int }
  column "c" {
    type    = int
    heading = "b"
  }
}

data_table "retyped" {
  from = "../rules/pairs.csv"
  key  = "a"

  column "a" { type = int }
  column "b" { type = decimal }
}

data_table "rekeyed" {
  from = "../rules/pairs.csv"
  key  = "b"

  column "a" { type = int }
  column "b" { type = int }
}

data_table "swapped" {
  from = "../rules/pairs.csv"
  key  = ["b", "a"]

  column "a" { type = int }
  column "b" { type = int }
}

data_table "loosened" {
  from = "../rules/pairs.csv"
  key  = "a"

  column "a" { type = int }
  column "b" { type = int }
}

# Now removed. Its names and descriptions are hostile to generated code.
data_table "class" {
  from = "class.csv"
  key  = "id"
  doc  = "ends */ <b> & \"quotes\"\n\u00e9 {"

  column "id" { type = int }
  column "type" {
    type = rarity
    doc  = "ends */ <b> & \"quotes\"\n\u00e9 { \\"
  }
  column "self" { type = text }
  column "class" { type = list(rarity) }
  column "new" { type = int }
  column "default" { type = rarity }
  column "row" { type = text }
  column "columns" { type = list(rarity) }
  column "table" { type = int }
  column "cell" { type = rarity }
  column "cell_at" { type = text }
  column "item" { type = list(rarity) }
  column "content" { type = int }
  column "version" { type = rarity }
  column "clone" { type = text }
  column "to_string" { type = list(rarity) }
  column "constructor" { type = int }
  column "then" { type = rarity }
  column "string" { type = text }
  column "read_byte" { type = list(rarity) }
  column "check" { type = int }
  column "errno" { type = rarity }
  column "a_1" { type = text }
  column "size" { type = list(rarity) }
  column "class_row" { type = int }
  column "rarity_names" { type = rarity }
  column "value" { type = text }
  column "index" { type = list(rarity) }
}
