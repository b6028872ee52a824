# Rules and tables that each need some inputs and not the others.

trigger "redeem" { fields = {} }

counter "presents" {
  on     = redeem
  per    = player
  window = "1h"
}

rule "old_offer" {
  on   = redeem
  when = since("2020-01-01T00:00:00Z") < "0s"
  emit "discount" {}
}

rule "present" {
  on   = redeem
  when = rate(presents) < 2
  emit "present" {}
}

loot_table "vault" {
  entry "coin"  { weight = 1000000 }
  entry "crown" { weight = 1 }
  pity "crown" { after = 3 }
}

loot_table "wagon" {
  id = "Cases:Wagen"
  entry "load" {
    weight = 1
    table  = vault
  }
}

loot_table "shrine" {
  on = redeem
  entry "favor" {
    guaranteed = true
    when       = rate(presents) < 2
  }
  entry "relic" {
    guaranteed = true
    when       = since("2020-01-01T00:00:00Z") >= "0s"
  }
  entry "dust" { weight = 1 }
}

loot_table "temple" {
  on = redeem
  entry "altar" {
    weight = 1
    table  = shrine
  }
}
