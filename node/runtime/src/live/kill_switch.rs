//! The disabled rules of a channel, for readers in this process and in games on this machine.

use std::fs::OpenOptions;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::sync::Arc;

use cairn_bundle::ir::On;
use cairn_merkle::Digest;
use cairn_sdk::Kills;
use cairn_sdk::kills::{encode, kills_path};
use cairn_sdk::live::{generation_path, word};
use cairn_store::{StateDir, StoreError};

use super::{Live, LiveTable};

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

impl LiveTable {
    /// Switch off exactly these on a channel. Who reads in this process obeys at once, also when the
    /// files for the others could not be written.
    pub fn switch(
        &self,
        channel: &str,
        switched: &Switched,
        dir: &StateDir,
    ) -> Result<(), StoreError> {
        let Some(slot) = self.slots.get(channel) else { return Ok(()) };
        // What goes live later is told what is off when it does.
        let Some(live) = slot.load_full() else { return Ok(()) };
        if *live.kills() != switched.kills {
            slot.store(Some(Arc::new(live.under(&switched.kills))));
        }
        let written = dir.write_at_once(|| {
            write_kills(channel, switched, dir)?;
            write_word(channel, live.generation(), switched, dir)
        });
        // After the files: games of other users read copies of them.
        self.changes.send_modify(|count| *count += 1);
        written
    }
}

/// The names, by rename. Where nothing was ever switched off there is no file.
pub(super) fn write_kills(
    channel: &str,
    switched: &Switched,
    dir: &StateDir,
) -> Result<(), StoreError> {
    let path = kills_path(dir.root(), channel);
    // One may be left of kills that are not believed any more.
    if *switched == Switched::default() && !path.exists() {
        return Ok(());
    }
    let bytes = encode(channel, &switched.kills);
    match std::fs::read(&path).is_ok_and(|found| found == bytes) {
        true => Ok(()),
        false => dir.write_cached(&path, &bytes),
    }
}

/// A restart finds what it left: nothing is written again.
pub(super) fn write_changed(path: &Path, bytes: &[u8], dir: &StateDir) -> Result<(), StoreError> {
    if std::fs::read(path).is_ok_and(|found| found == bytes) {
        return Ok(());
    }
    dir.write_cached(path, bytes)
}

/// The word that makes readers look, after what they are to see.
pub(super) fn write_word(
    channel: &str,
    generation: u64,
    switched: &Switched,
    dir: &StateDir,
) -> Result<(), StoreError> {
    let path = generation_path(dir.root(), channel);
    let word = word(generation, switched.changes).to_le_bytes();
    match OpenOptions::new().write(true).open(&path) {
        // In place: readers have it mapped, and a rename would leave them on the old file.
        Ok(file) if file.metadata().is_ok_and(|about| about.len() == word.len() as u64) => {
            file.write_all_at(&word, 0).map_err(StoreError::io("write", &path))
        }
        _ => dir.write_cached(&path, &word),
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
