# Data that the game reads from each version, next to the rules.

data_table "items" {
  from = "items.csv"
  key  = "id"
  doc  = "every item that a loot table drops"

  column "id" { type = symbol }
  column "name" { type = text }
  column "rarity" { type = rarity }
  column "price" {
    type     = int
    range    = [1, 100000]
    optional = true
    doc      = "coins that a merchant pays; empty if the item cannot be sold"
  }
}

files "config" { from = "config" }
