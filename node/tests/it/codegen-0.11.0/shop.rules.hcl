ruleset "shop" {
  dialect = 1
  context = "shop@1"
}

trigger "visit" { fields = {} }

counter "gifts" {
  on     = visit
  per    = player
  window = "1h"
}

timer "sale" {
  cron     = "0 1 * * *"
  zone     = "UTC"
  duration = "24h"
}

loot_table "box" {
  entry "coin" { weight = 9 }
  entry "crown" { weight = 1 }
  pity "crown" { after = 20 }
}

rule "gift" {
  on   = visit
  when = rate(gifts) < 2
  emit "gift" {
    luck  = pick(1000000)
    group = bucket(1000)
    early = since("2020-01-01T00:00:00Z") < "0s"
    sale  = active(sale)
  }
  emit "box" { table = box }
}
