# The source of the files beside it: frames 8 and 22 are those of 0.10.0, and the rest of 0.6.0.
# Frames 5 and 8 ask for "zoë" at 2100-01-01T00:30:00Z.
ruleset "golden" {
  dialect = 1
  context = "golden@1"
}

audience "testers" { players = ["zoë"] }
experiment "gift" { arms = { control = 1, generous = 1 } }

# It has ended, so its windows do not depend on the clock.
timer "party" {
  every    = "24h"
  until    = "2020-01-01T12:00:00Z"
  duration = "1h"
}

param "spawns" {
  type    = int
  default = 1
  range   = [0, 9]
  override {
    from  = "2100-01-01T00:10:00Z"
    until = "2100-01-02T00:00:00Z"
    value = 2
  }
  override {
    arm   = gift.generous
    value = 3
  }
}

param "banner" {
  type    = text
  default = "Hello"
  override {
    during = party
    value  = "Party"
  }
}

param "tiers" {
  type    = list(int)
  default = [1]
  override {
    audience = testers
    value    = [2, 3]
  }
}
