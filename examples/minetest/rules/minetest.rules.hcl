ruleset "minetest" {
  dialect = 1
  context = "minetest@1"
}

loot_table "stone" {
  id = "default:stone"

  entry "cobble" {
    item   = "default:cobble"
    weight = 99
  }
  entry "diamond" {
    item   = "default:diamond"
    weight = 1
  }
}

timer "boss" {
  every  = "1h"
  missed = "fire"
}

rule "spawn_boss" {
  on = timer.boss
  broadcast "boss.spawn" { hp = 200 }
}

param "motd" {
  type    = text
  default = "Dig for diamonds!"
}

files "config" {
  from      = "config"
  templates = ["minetest.conf"]
}
