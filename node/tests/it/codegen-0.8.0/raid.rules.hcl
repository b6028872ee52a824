ruleset "raid" {
  dialect = 1
  context = "raid@1"
}

trigger "kill" { fields = {} }

timer "raid" {
  every    = "1d"
  duration = "1h"
}

rule "pay" {
  on   = kill
  when = active(raid)
  emit "bonus" {}
}
