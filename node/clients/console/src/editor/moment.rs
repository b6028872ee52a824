//! Derives a channel's versions and kill switches at a past moment from its history.

use std::collections::BTreeMap;

use cairn_types::channels::{History, Step};
use cairn_types::failure::Failure;
use cairn_types::kills::KillEvent;
use cairn_types::timeline::time_text;

/// A change reaches nearly every game within this time, and signers' clocks differ by less.
const MARGIN_MS: u64 = 10_000;

#[derive(Debug, PartialEq, Eq)]
pub struct Moment<'a> {
    /// The version of all hosts, or of those outside a staged rollout.
    pub baseline: &'a Step,
    /// The canaries' version, during a staged rollout.
    pub canary: Option<&'a Step>,
    /// The kills that were in force, as far as the history has them.
    pub kills: Vec<&'a KillEvent>,
    /// The time of a change so near that a game may have had the state on its other side.
    pub near_change_ms: Option<u64>,
}

impl<'a> Moment<'a> {
    /// # Errors
    /// Exit code 2 if the history does not show which version was live.
    pub fn of(history: &'a History, at_ms: u64) -> Result<Moment<'a>, Failure> {
        let unknown = |reason: String| {
            Failure::usage(format!("the version of that time cannot be known: {reason}"))
                .hint("under Rules, you can choose today's live version instead")
        };
        let all = &history.generations;
        let Some(at) = all.iter().position(|step| step.time_ms <= at_ms) else {
            let start = all.last().map(|step| format!("begins at {}", time_text(step.time_ms)));
            return Err(unknown(format!(
                "the history of {} {}",
                history.channel,
                start.unwrap_or("is empty".to_owned())
            )));
        };
        // A change has no kind if the agent lacks the one before it.
        if at.checked_sub(1).is_some_and(|next| all[next].kind.is_none()) {
            return Err(unknown(
                "this agent has missed changes around then; a controller has them".to_owned(),
            ));
        }
        let baseline = all[at..].iter().find(|step| step.step.is_none());
        let baseline =
            baseline.ok_or_else(|| unknown("the history begins during a rollout".to_owned()))?;
        let mut latest = BTreeMap::new();
        for event in history.kills.iter().filter(|event| event.time_ms <= at_ms) {
            latest.entry(&event.rule).or_insert(event);
        }
        let expiry = |event: &KillEvent| event.lasts_ms.map(|ms| event.time_ms.saturating_add(ms));
        let kills = latest
            .into_values()
            .filter(|event| event.off && expiry(event).is_none_or(|ms| at_ms < ms));
        let changes = all.iter().map(|step| step.time_ms);
        let changes = changes.chain(
            history.kills.iter().flat_map(|event| [Some(event.time_ms), expiry(event)]).flatten(),
        );
        Ok(Moment {
            baseline,
            canary: Some(&all[at]).filter(|step| step.digest != baseline.digest),
            kills: kills.collect(),
            near_change_ms: changes
                .min_by_key(|ms| ms.abs_diff(at_ms))
                .filter(|ms| ms.abs_diff(at_ms) <= MARGIN_MS),
        })
    }
}

#[cfg(test)]
mod tests {
    use cairn_merkle::Digest;

    use super::*;

    #[test]
    fn a_moment_has_the_versions_and_the_kills_of_its_time() {
        let step = |minute: u64, version: &str, stage: Option<&str>, kind: Option<&str>| {
            let digest = Digest::of(version.as_bytes());
            let fields = serde_json::json!({
                "generation": 1, "kind": kind, "directive": digest, "version": version, "digest": digest, "step": stage,
                "envelope_bytes": 1, "actor": "", "writer": "", "reason": "", "time_ms": minute * 60_000, "break_glass": false,
            });
            serde_json::from_value(fields).unwrap()
        };
        let kill = |minute: u64, rule: &str, off, lasts_ms| {
            let (rule, actor, reason) = (rule.to_owned(), String::new(), String::new());
            KillEvent { rule, off, actor, reason, time_ms: minute * 60_000, lasts_ms, signer: None }
        };
        let release = Some("release");
        let history = History {
            channel: "h/p".to_owned(),
            generations: vec![
                step(50, "4", None, None),
                step(30, "1", None, release),
                step(20, "2", Some("1"), release),
                step(10, "1", None, release),
            ],
            kills: vec![
                kill(24, "a", false, None),
                kill(16, "b", true, Some(120_000)),
                kill(12, "a", true, None),
            ],
        };
        let at = |minute: u64| {
            let Moment { baseline, canary, kills, near_change_ms } =
                Moment::of(&history, minute * 60_000).ok()?;
            let canary = canary.map_or("", |step| &step.version);
            let kills = String::from_iter(kills.iter().map(|one| one.rule.as_str()));
            Some(format!("{}/{canary} {kills} {}", baseline.version, near_change_ms.is_some()))
        };
        let expected = [
            "1/  false",
            "1/ a true",
            "1/ ab false",
            "1/ a false",
            "1/2 a false",
            "1/2  false",
            "4/  false",
        ];
        assert_eq!(
            [11, 12, 17, 19, 21, 25, 51].map(at),
            expected.map(|text| Some(text.to_owned()))
        );
        assert_eq!([9, 40].map(at), [None, None]);
    }
}
