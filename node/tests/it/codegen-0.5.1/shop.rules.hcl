ruleset "shop" {
  dialect = 1
  context = "shop@1"
}

param "discount" {
  type    = int(0, 100)
  default = 1
}

param "motd" {
  type    = text
  default = "hello"
}

data_table "wares" {
  from = "wares.csv"
  key  = "id"

  column "id" { type = symbol }
  column "price" { type = int }
}
