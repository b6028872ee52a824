//! The disabled rules of a channel, for readers in this process and in games on this machine.

use cairn_bundle::ir::On;
use cairn_merkle::Digest;
use cairn_sdk::Kills;

use super::Live;

/// What is switched off on a channel, and how often that changed: the files of readers say both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Switched {
    /// The disabled rules and fragments.
    pub kills: Kills,
    /// How often they have changed.
    pub changes: u64,
}

impl Live {
    /// What is switched off.
    pub fn kills(&self) -> &Kills {
        &self.kills
    }

    /// The same version with something else switched off.
    pub fn under(&self, kills: &Kills) -> Live {
        Live {
            channel: self.channel.clone(),
            record: self.record.clone(),
            heard: self.heard.clone(),
            latency: self.latency.clone(),
            figures: self.figures.clone(),
            kills: kills.clone(),
            loaded: self.loaded.clone(),
            digests: self.digests.clone(),
            traffic: self.traffic.clone(),
        }
    }

    /// Every name that can be switched off: rules, and the fragments that they are in.
    pub fn switches(&self) -> impl Iterator<Item = &str> + Clone {
        self.loaded.version().fragments().iter().flat_map(|fragment| {
            let rules = fragment.rules.iter().map(|rule| rule.name.as_str());
            std::iter::once(fragment.name.as_str()).chain(rules)
        })
    }

    /// Each fragment's name, and the names of its rules.
    pub fn rules_by_fragment(&self) -> impl Iterator<Item = (String, Vec<String>)> {
        self.loaded.version().fragments().iter().map(|fragment| {
            (fragment.name.clone(), fragment.rules.iter().map(|rule| rule.name.clone()).collect())
        })
    }

    /// Whether the version has a rule in a fragment.
    pub fn has_rule_in(&self, rule: &str, fragment: &str) -> bool {
        self.loaded.has_rule_in(rule, fragment)
    }

    /// Rules that roll a table and are switched off; those of one trigger or timer, if it is named.
    pub(super) fn off_of_table(&self, table: u16, on: Option<On>) -> Vec<String> {
        if self.kills.is_empty() {
            return Vec::new();
        }
        let fragments = self.loaded.version().fragments().iter();
        let fragments = fragments.filter(|fragment| on.is_none_or(|on| on == fragment.on));
        let kills = &self.kills;
        let rules = fragments.flat_map(move |fragment| {
            let whole = kills.contains(&fragment.name);
            fragment.rules.iter().filter(move |rule| whole || kills.contains(&rule.name))
        });
        let rolls = |loot: &cairn_bundle::meta::LootMeta| loot.table == table;
        rules
            .filter(|rule| rule.outcomes.iter().any(|one| one.loot.as_ref().is_some_and(rolls)))
            .map(|rule| rule.name.clone())
            .collect()
    }

    /// A part of each tag: the tags of versions where nothing is off stay what they were.
    pub(super) fn tag_of_kills(&self) -> Option<Digest> {
        let names: Vec<&[u8]> = self.kills.names().iter().map(|name| name.as_bytes()).collect();
        (!names.is_empty()).then(|| Digest::derive("cairn 2026 kills v1", &names))
    }
}

#[cfg(test)]
mod tests {
    use cairn_ruleset::lang::Source;

    use super::*;
    use crate::live::{EvalRequest, RollRequest};

    const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" { fields = {} }
timer "night" {
  cron = "0 20 * * *"
  zone = "UTC"
  duration = "2h"
}
loot_table "chest" {
  entry "gold" { weight = 1 }
}
loot_table "other" {
  entry "dust" { weight = 1 }
}
rule "drop" {
  on = kill
  emit "loot" {
    table = chest
    count = 1
  }
}
rule "cheer" {
  on = kill
  emit "shout" {}
}
rule "dragon" {
  on = timer.night
  broadcast "dragon" {}
}
"#;

    #[test]
    fn what_is_off_is_off_for_triggers_timers_and_in_every_tag() {
        let source = Source { name: "hunt.rules.hcl".to_owned(), text: RULES.to_owned() };
        let judged = cairn_ruleset::lang::check(&[source]);
        let program = judged.program.unwrap_or_else(|| panic!("{:?}", judged.diagnostics));
        let provenance = cairn_bundle::manifest::Provenance {
            revision: "test".to_owned(),
            builder: "test".to_owned(),
        };
        let built = cairn_ruleset::emit::bundle(&program, "1.0.0", provenance).unwrap();
        let on = Live::local(&built.manifest, &built.blobs, Digest::of(b"x"), true).unwrap();
        let names = |names: &[&str]| Kills::new(names.iter().map(|name| (*name).to_owned()));
        let off = on.under(&names(&["drop", "hunt/timer.night", "of another version"]));
        let fired = |live: &Live, trigger: &str| {
            let trigger = Some(trigger.to_owned());
            let request = EvalRequest { trigger, now_ms: Some(0), ..EvalRequest::default() };
            let evaluated = live.evaluate(&[request]).pop().unwrap().unwrap();
            (evaluated.fired.join(" "), evaluated.off.join(" "))
        };
        let of = |fired: &[&str], off: &[&str]| (fired.join(" "), off.join(" "));
        // Both share the sandboxes of the version.
        for _ in 0..2 {
            assert_eq!(fired(&on, "kill"), of(&["drop", "cheer"], &[]));
            assert_eq!(fired(&off, "kill"), of(&["cheer"], &["drop"]));
            assert_eq!(fired(&on, "timer.night"), of(&["dragon"], &[]));
            assert_eq!(fired(&off, "timer.night"), of(&[], &["dragon"]));
        }
        let rolled = |live: &Live, table: &str, trigger: Option<&str>| {
            let (table, trigger) = (table.to_owned(), trigger.map(str::to_owned));
            let request = RollRequest { table, trigger, count: 1, ..RollRequest::default() };
            let spoils = live.roll(&request).unwrap();
            assert_eq!(spoils.loot.len(), 1);
            spoils.off
        };
        assert_eq!(rolled(&off, "chest", None), ["drop"]);
        assert_eq!(rolled(&off, "chest", Some("kill")), ["drop"]);
        assert!(rolled(&off, "chest", Some("timer.night")).is_empty());
        assert!(rolled(&off, "other", None).is_empty() && rolled(&on, "chest", None).is_empty());
        assert_ne!(on.etag(), off.etag());
        assert_ne!(on.etag_at(on.home()), off.etag_at(off.home()));
        assert_eq!(on.etag(), off.under(&Kills::default()).etag());
        assert!(on.switches().any(|name| name == "hunt/kill") && on.switches().count() == 5);
    }
}
