# Values by player and time. Cases that use the system clock read only `season` and `tiers`.

trigger "visit" { fields = {} }

audience "testers" { players = [17, "9f1c2d3e-0a1b-4c2d-8000-00805f9b34fb", "zoë"] }
audience "early" { share = 0.3 }

experiment "gift" {
  share = 0.8
  arms  = { control = 1, generous = 2 }
}

param "spawns" {
  type    = int
  default = 1
  range   = [0, 100]
  override {
    zone  = "eu-west"
    value = 2
  }
  override {
    audience = testers
    from     = "2027-01-08T18:00:00+01:00"
    until    = "2027-01-08T19:00:00+01:00"
    variant  = "double"
    value    = 3
  }
  override {
    during = night_hunt
    value  = 4
  }
  override {
    shard    = "newcomers"
    audience = early
    value    = 5
  }
  override {
    arm   = gift.generous
    value = 6
  }
}

param "season" {
  type     = zone
  default  = "meadow"
  external = true
  override {
    audience = testers
    value    = "reef"
  }
  override {
    from  = "2020-01-01T00:00:00Z"
    value = "crypt"
  }
}

param "banner" {
  type    = text
  default = "Hello"
  override {
    audience = testers
    value    = "Hello, tester"
  }
  override {
    during = night_hunt
    value  = "Hunt!"
  }
}

rule "visitor" {
  on = visit
  emit "visited" {
    spawns   = param.spawns
    tester   = audience.testers
    generous = experiment.gift.generous
  }
}
