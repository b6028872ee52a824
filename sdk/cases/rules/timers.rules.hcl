# Whether a timer is active is a question of its schedule and of `now`, unless the game says so.

timer "night_hunt" {
  cron     = "0 20 * * FRI"
  zone     = "Europe/Paris"
  duration = "2h"
  except   = ["2026-12-25"]
}

timer "tide" {
  cron     = "0 6,18 * * *"
  zone     = "America/Vancouver"
  duration = "3h"
}

timer "bell" {
  every    = "1h"
  duration = "10m"
  jitter   = "5m"
}

rule "night_luck" {
  on   = login
  when = active(night_hunt)
  emit "night" {}
}

rule "high_tide" {
  on   = login
  when = active(tide) && !active(night_hunt)
  emit "tide" {}
}

rule "bell_rings" {
  on   = login
  when = active(bell)
  emit "bell" {}
}

rule "hunt_begins" {
  on = timer.night_hunt
  broadcast "hunt.begins" { dragons = 3 + pick(3) }
}

# Active at any time but 0, which stands for the system clock.
timer "modern" {
  cron     = "0 1 * * *"
  zone     = "UTC"
  duration = "24h"
}

trigger "fair" { fields = {} }

param "is_modern" {
  type    = bool
  default = false
  override {
    during = modern
    value  = true
  }
}

rule "one_clock" {
  on = fair
  emit "clock" {
    by_override = param.is_modern
    by_timer    = active(modern)
  }
}
