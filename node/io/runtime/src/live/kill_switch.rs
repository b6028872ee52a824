//! The disabled rules of a channel, for readers in this process and in games on this machine.

use cairn_bundle::ir::On;
use cairn_merkle::Digest;
use cairn_sdk::Kills;

use super::Live;

/// A channel's kill switches and their change count, as written to the files that games read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KillState {
    pub kills: Kills,
    /// Number of times that `kills` has changed.
    pub changes: u64,
}

impl Live {
    /// Returns the disabled rules and fragments.
    pub fn kills(&self) -> &Kills {
        &self.kills
    }

    /// Returns a copy of this version with different kill switches.
    pub fn with_kills(&self, kills: &Kills) -> Live {
        Live {
            channel: self.channel.clone(),
            record: self.record.clone(),
            contact: self.contact.clone(),
            latency: self.latency.clone(),
            metrics: self.metrics.clone(),
            kills: kills.clone(),
            is_strict: self.is_strict,
            loaded: self.loaded.clone(),
            served: self.loaded.version_under(kills),
            etags: Default::default(),
            digests: self.digests.clone(),
            traffic: self.traffic.clone(),
        }
    }

    /// Returns every name that a kill switch can disable: all rules and fragments.
    pub fn kill_targets(&self) -> impl Iterator<Item = &str> + Clone {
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

    /// The parameters that have targeted overrides, disabled or not.
    pub fn targeted_params(&self) -> Vec<String> {
        self.loaded.version().image().targeted_params().map(str::to_owned).collect()
    }

    /// Whether the version has a rule in a fragment.
    pub fn has_rule_in(&self, rule: &str, fragment: &str) -> bool {
        self.loaded.has_rule_in(rule, fragment)
    }

    /// Returns the disabled rules that roll a table, restricted to trigger or timer `on` if given.
    pub(super) fn disabled_for_table(&self, table: u16, on: Option<On>) -> Vec<String> {
        if self.kills.is_empty() {
            return Vec::new();
        }
        let fragments = self.loaded.version().fragments().iter();
        let fragments = fragments.filter(|fragment| on.is_none_or(|on| on == fragment.on));
        let kills = &self.kills;
        let rules = fragments.flat_map(move |fragment| {
            let is_killed = kills.contains(&fragment.name);
            fragment.rules.iter().filter(move |rule| is_killed || kills.contains(&rule.name))
        });
        let rolls = |loot: &cairn_bundle::meta::LootMeta| loot.table == table;
        rules
            .filter(|rule| rule.outcomes.iter().any(|one| one.loot.as_ref().is_some_and(rolls)))
            .map(|rule| rule.name.clone())
            .collect()
    }

    /// Returns the kill switches' part of entity tags. `None` if there are none, so those tags stay the same.
    pub(super) fn kills_digest(&self) -> Option<Digest> {
        (!self.kills.is_empty()).then(|| self.kills.digest())
    }
}

#[cfg(test)]
mod tests {
    use cairn_ruleset::lang::Source;

    use super::*;
    use crate::live::{Caller, EvalRequest, RollRequest};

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
    fn kill_switches_apply_to_triggers_timers_and_etags() {
        let source = Source { name: "hunt.rules.hcl".to_owned(), text: RULES.to_owned() };
        let checked = cairn_ruleset::lang::check(&[source]);
        let program = checked.program.unwrap_or_else(|| panic!("{:?}", checked.diagnostics));
        let provenance = cairn_bundle::manifest::Provenance {
            revision: "test".to_owned(),
            builder: "test".to_owned(),
        };
        let built = cairn_ruleset::emit::bundle(&program, "1.0.0", provenance).unwrap();
        let enabled = Live::local(&built.manifest, &built.blobs, Digest::of(b"x"), true).unwrap();
        let names = |names: &[&str]| Kills::new(names.iter().map(|name| (*name).to_owned()));
        let disabled =
            enabled.with_kills(&names(&["drop", "hunt/timer.night", "of another version"]));
        let fired = |live: &Live, trigger: &str| {
            let trigger = Some(trigger.to_owned());
            let request = EvalRequest { trigger, now_ms: Some(0), ..EvalRequest::default() };
            let evaluated = live.evaluate(&[request]).pop().unwrap().unwrap();
            (evaluated.fired.join(" "), evaluated.disabled.join(" "))
        };
        let expected = |fired: &[&str], disabled: &[&str]| (fired.join(" "), disabled.join(" "));
        // Both snapshots share the version's sandboxes.
        for _ in 0..2 {
            assert_eq!(fired(&enabled, "kill"), expected(&["drop", "cheer"], &[]));
            assert_eq!(fired(&disabled, "kill"), expected(&["cheer"], &["drop"]));
            assert_eq!(fired(&enabled, "timer.night"), expected(&["dragon"], &[]));
            assert_eq!(fired(&disabled, "timer.night"), expected(&[], &["dragon"]));
        }
        let rolled = |live: &Live, table: &str, trigger: Option<&str>| {
            let (table, trigger) = (table.to_owned(), trigger.map(str::to_owned));
            let request = RollRequest {
                table,
                count: 1,
                inputs: EvalRequest { trigger, ..EvalRequest::default() },
            };
            let result = live.roll(Caller::Game, &request).unwrap();
            assert_eq!(result.loot.len(), 1);
            result.disabled
        };
        assert_eq!(rolled(&disabled, "chest", None), ["drop"]);
        assert_eq!(rolled(&disabled, "chest", Some("kill")), ["drop"]);
        assert!(rolled(&disabled, "chest", Some("timer.night")).is_empty());
        assert!(
            rolled(&disabled, "other", None).is_empty()
                && rolled(&enabled, "chest", None).is_empty()
        );
        assert_ne!(enabled.etag(), disabled.etag());
        assert_ne!(
            enabled.etag_at(enabled.default_scope()),
            disabled.etag_at(disabled.default_scope())
        );
        assert_eq!(enabled.etag(), disabled.with_kills(&Kills::default()).etag());
        assert!(
            enabled.kill_targets().any(|name| name == "hunt/kill")
                && enabled.kill_targets().count() == 5
        );
    }
}
