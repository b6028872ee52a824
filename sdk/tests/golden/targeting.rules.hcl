ruleset "live" {
  dialect = 1
  context = "live@1"
}

trigger "wave" { fields = {} }

timer "night" {
  cron     = "0 20 * * FRI"
  zone     = "Europe/Paris"
  duration = "2h"
  except   = ["2027-12-24"]
}

timer "era" {
  cron     = "0 0 * * *"
  zone     = "Asia/Tokyo"
  duration = "24h"
}

audience "testers" { players = [17, "9f1c2d3e-0000-4000-8000-00805f9b34fb"] }

experiment "gift" {
  share = 0.5
  arms  = { control = 1, generous = 3 }
}

param "spawns" {
  type    = int
  default = 1
  range   = [1, 9]
  override {
    zone  = "eu"
    value = 2
  }
  override {
    audience = testers
    zone     = "us"
    value    = 3
  }
  override {
    audience = testers
    value    = 4
  }
  override {
    during = night
    until  = "2026-02-01T00:00:00Z"
    value  = 5
  }
}

param "season" {
  type    = int
  default = 1
  range   = [1, 9]
  override {
    from   = "2020-01-01T00:00:00Z"
    during = era
    value  = 2
  }
}

param "motd" {
  type    = text
  default = "old"
  override {
    arm   = gift.generous
    value = "gift"
  }
  override {
    from  = "2020-01-01T00:00:00Z"
    value = "new"
  }
}

loot_table "chest" {
  on = wave
  entry "coin" { weight = 1 }
  entry "badge" {
    weight = 1
    when   = audience.testers
  }
}

rule "spawn" {
  on = wave
  emit "spawn" { code = param.season * 10 + param.spawns }
}
