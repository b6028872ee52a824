ruleset "monthly" {
  dialect = 1
  context = "monthly@1"
}

timer "market" {
  cron     = "0 10 * * SUN#1,FRIL"
  zone     = "UTC"
  duration = "8h"
}
