//! Merges a channel's history, the schedules of the versions that were live, and a controller's incidents.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_gossip::directive;
use cairn_merkle::Digest;
use cairn_types::channels::{History, Step};
use cairn_types::kills::KillEvent;
use cairn_types::schedule::{Item, Schedule, Subject};
use cairn_types::text::plural;
use cairn_types::timeline::{Entry, Kind, REACH_MS, Timeline};

use super::incidents::{Cause, Group, Incident, IncidentLog};

/// A timer or value with more periods in the two days is one entry.
const PERIODS_MAX: usize = 12;
/// Maximum number of entries. Those furthest from the present are omitted.
const ENTRIES_MAX: usize = 2_000;

/// A controller learns of the findings that precede its start within this time.
const EARLY_MS: u64 = 10_000;

/// A time in which some hosts had a version.
pub struct Tenure<'a> {
    pub step: &'a Step,
    from_ms: u64,
    until_ms: u64,
}

/// Returns the times in which each version was live, as far as they reach into the last day.
pub fn tenures(history: &History, now_ms: u64) -> Vec<Tenure<'_>> {
    let (mut all, mut stable) = (Vec::<Tenure<'_>>::new(), None);
    for step in history.generations.iter().rev() {
        stable = if step.step.is_none() { Some(step) } else { stable };
        // The hosts outside a staged rollout keep the last version that had none.
        let live = [Some(step), stable];
        for open in all.iter_mut().filter(|one| one.until_ms == u64::MAX) {
            if live.iter().flatten().all(|one| one.digest != open.step.digest) {
                open.until_ms = step.time_ms;
            }
        }
        if !all.iter().any(|one| one.until_ms == u64::MAX && one.step.digest == step.digest) {
            all.push(Tenure { step, from_ms: step.time_ms, until_ms: u64::MAX });
        }
    }
    all.retain(|one| one.until_ms >= now_ms.saturating_sub(REACH_MS));
    all
}

/// `schedules` has those of the [`tenures`] that the node stores.
pub fn build(
    history: &History,
    schedules: &BTreeMap<Digest, Arc<Schedule>>,
    log: &IncidentLog,
    now_ms: u64,
) -> Timeline {
    let tenures = tenures(history, now_ms);
    let mut entries = Vec::from_iter(history.generations.iter().rev().map(change));
    entries.extend(
        history.kills.iter().enumerate().flat_map(|(at, one)| kill(one, &history.kills[..at])),
    );
    entries.extend(scheduled(&tenures, schedules, now_ms));
    entries.extend(
        log.incidents.iter().flat_map(|one| incident(one, &history.channel, log.since_ms, now_ms)),
    );
    let range = now_ms.saturating_sub(REACH_MS)..=now_ms.saturating_add(REACH_MS);
    entries.retain(|one| {
        one.time_ms <= *range.end() && one.until_ms.unwrap_or(one.time_ms) >= *range.start()
    });
    for entry in &mut entries {
        entry.until_ms = entry.until_ms.map(|ms| ms.min(*range.end()));
    }
    let omitted = entries.len().saturating_sub(ENTRIES_MAX);
    if omitted > 0 {
        entries.sort_by_key(|one| one.time_ms.abs_diff(now_ms));
        entries.truncate(ENTRIES_MAX);
    }
    entries.sort_by_key(|one| (one.time_ms, one.kind, !one.ends));
    let unknown = tenures.iter().filter(|one| !schedules.contains_key(&one.step.digest));
    let mut unknown_versions = Vec::from_iter(unknown.map(|one| one.step.version.clone()));
    unknown_versions.sort();
    unknown_versions.dedup();
    let (channel, findings_since_ms) = (history.channel.clone(), log.since_ms);
    Timeline { channel, now_ms, findings_since_ms, unknown_versions, omitted, entries }
}

fn entry(time_ms: u64, kind: Kind, subject: &str, text: String) -> Entry {
    Entry { time_ms, kind, subject: subject.to_owned(), text, until_ms: None, ends: false }
}

fn by(actor: &str, reason: &str) -> String {
    if reason.is_empty() { format!("by {actor}") } else { format!("by {actor}: {reason}") }
}

fn change(step: &Step) -> Entry {
    let Step { version, actor, reason, .. } = step;
    let stage = step.step.as_ref().map(|stage| format!(", {stage}")).unwrap_or_default();
    let (kind, text) = match step.kind {
        Some(directive::Kind::Release) | None => {
            (Kind::Release, format!("{version}{stage}, {}", by(actor, reason)))
        }
        Some(directive::Kind::Rollback) => {
            (Kind::Rollback, format!("to {version}, {}", by(actor, reason)))
        }
        Some(directive::Kind::AutomaticRollback) => {
            (Kind::Rollback, format!("to {version}, automatically: {reason}"))
        }
        Some(directive::Kind::Continuation) if step.plan.is_some() => {
            let stage = if stage.is_empty() { ", complete" } else { &stage };
            (Kind::Step, format!("{version}{stage}: {reason}"))
        }
        Some(directive::Kind::Continuation) => {
            (Kind::Step, format!("{version}{stage}, {} {}", step.writer, by(actor, reason)))
        }
    };
    entry(step.time_ms, kind, version, text)
}

/// Returns a kill or an unkill, and a kill's expiry if none of the `later` records precedes that.
fn kill(event: &KillEvent, later: &[KillEvent]) -> impl Iterator<Item = Entry> {
    let next_ms = later.iter().rfind(|one| one.rule == event.rule).map(|one| one.time_ms);
    let expiry_ms = event.lasts_ms.map(|ms| event.time_ms.saturating_add(ms));
    let until_ms =
        event.off.then(|| next_ms.into_iter().chain(expiry_ms).min().unwrap_or(u64::MAX));
    let text = format!("{}, {}", event.action(), by(&event.actor, &event.reason));
    let expiry = expiry_ms.filter(|_| event.off && next_ms.is_none()).map(|ms| {
        let text = format!("the kill of {} expires", event.rule);
        Entry { ends: true, ..entry(ms, Kind::Kill, &event.rule, text) }
    });
    let own =
        Entry { until_ms, ends: !event.off, ..entry(event.time_ms, Kind::Kill, &event.rule, text) };
    std::iter::once(own).chain(expiry)
}

/// The periods of one timer or value, over all versions.
struct Track<'a> {
    item: &'a Item,
    periods: Vec<(u64, u64)>,
    /// From the start of its first tenure to the end of its last, within its bounds.
    span: (u64, u64),
    is_frequent: bool,
}

fn scheduled(
    tenures: &[Tenure<'_>],
    schedules: &BTreeMap<Digest, Arc<Schedule>>,
    now_ms: u64,
) -> Vec<Entry> {
    let signed = |ms: u64| i64::try_from(ms).unwrap_or(i64::MAX);
    let unsigned = |ms: i64| u64::try_from(ms).unwrap_or(0);
    let mut tracks = BTreeMap::new();
    for Tenure { step, from_ms, until_ms } in tenures {
        let clip = |(start, end): (i64, i64)| {
            (unsigned(start).max(*from_ms), unsigned(end).min(*until_ms))
        };
        let first_ms = signed(now_ms.saturating_sub(REACH_MS).max(*from_ms));
        let last_ms = signed(now_ms.saturating_add(REACH_MS).min(until_ms.saturating_sub(1)));
        for item in schedules.get(&step.digest).into_iter().flat_map(|one| &one.items) {
            let periods =
                Vec::from_iter(item.periods(first_ms, last_ms).take(PERIODS_MAX + 1).map(clip));
            let (span, timer) = (clip(item.bounds), item.timer.as_ref());
            if span.0 >= span.1 {
                continue;
            }
            let key = (item.name(), timer.map(|one| (one.name(), one.text())));
            let track = tracks.entry(key).or_insert(Track {
                item,
                periods: Vec::new(),
                span,
                is_frequent: false,
            });
            track.span = (track.span.0.min(span.0), track.span.1.max(span.1));
            track.is_frequent |= periods.len() > PERIODS_MAX;
            track.periods.extend(periods.into_iter().filter(|(start, end)| start <= end));
        }
    }
    tracks.into_values().flat_map(|track| track.entries(now_ms)).collect()
}

impl Track<'_> {
    fn entries(mut self, now_ms: u64) -> Vec<Entry> {
        // A period continues through a release that does not change it.
        self.periods.sort_unstable();
        self.periods.dedup_by(|next, last| {
            let overlaps = next.0 <= last.1;
            last.1 = if overlaps { last.1.max(next.1) } else { last.1 };
            overlaps
        });
        let (name, timer) = (self.item.name(), self.item.timer.as_ref());
        let (kind, label) = match (&self.item.subject, timer) {
            (Subject::Timer { name, .. }, _) => (Kind::Timer, name.clone()),
            (Subject::Value { .. }, Some(timer)) => {
                (Kind::Value, format!("{name} during {}", timer.name()))
            }
            (Subject::Value { .. }, None) => (Kind::Value, name.clone()),
        };
        let line = |ms, verb: &str| entry(ms, kind, &name, format!("{label} {verb}"));
        if let Some(timer) = timer.filter(|_| self.is_frequent || self.periods.len() > PERIODS_MAX)
        {
            let first = line(
                self.span.0.max(now_ms.saturating_sub(REACH_MS)),
                &format!("repeats {}", timer.text()),
            );
            return vec![
                Entry { until_ms: Some(self.span.1), ..first },
                Entry { ends: true, ..line(self.span.1, "stops repeating") },
            ];
        }
        let is_constant = |(start, end): &(u64, u64)| {
            start.saturating_add(REACH_MS) < now_ms && *end > now_ms.saturating_add(REACH_MS)
        };
        let periods = self.periods.iter().filter(|period| !is_constant(period));
        let entries = periods.flat_map(|&(start, end)| match start < end {
            true => vec![
                Entry { until_ms: Some(end), ..line(start, "begins") },
                Entry { ends: true, ..line(end, "ends") },
            ],
            false => vec![line(start, "fires")],
        });
        entries.collect()
    }
}

fn hosts(Group { names, count, .. }: &Group) -> String {
    match count - names.len() {
        0 => names.join(", "),
        more => format!("{} and {}", names.join(", "), plural(more, "other host")),
    }
}

fn incident(one: &Incident, channel: &str, since_ms: Option<u64>, now_ms: u64) -> Vec<Entry> {
    let Incident { cause, text, later_text, began, ends, .. } = one;
    let text =
        later_text.as_ref().map_or_else(|| text.clone(), |later| format!("{text}; later: {later}"));
    let (kind, subject, text) = match cause {
        Cause::Finding { channel: Some(other), .. } if other != channel => return Vec::new(),
        Cause::Finding { code, .. } if began.count > 1 => {
            (Kind::Finding, code.as_str(), format!("{code} on {}, such as: {text}", hosts(began)))
        }
        Cause::Finding { code, .. } => (Kind::Finding, code.as_str(), format!("{code}: {text}")),
        Cause::HostDown => (Kind::Host, "down", format!("down: {}", hosts(began))),
        Cause::AgentStopped => (Kind::Host, "stopped", format!("agent stopped: {}", hosts(began))),
    };
    let is_early = kind == Kind::Finding
        && since_ms.is_some_and(|ms| began.time_ms < ms.saturating_add(EARLY_MS));
    let text = if is_early {
        format!("{text} (it may be older: this controller had just started)")
    } else {
        text
    };
    let until_ms = Some(one.ended_ms().unwrap_or(now_ms));
    let ends = ends.iter().map(|(group, has_left)| {
        let text = match (kind, has_left) {
            (Kind::Host, false) => format!("back: {}", hosts(group)),
            (Kind::Host, true) => format!("no longer awaited: {}", hosts(group)),
            _ if group.names.is_empty() => format!("{subject} has cleared"),
            _ => format!("{subject} has cleared on {}", hosts(group)),
        };
        Entry { ends: true, ..entry(group.time_ms, kind, subject, text) }
    });
    [Entry { until_ms, ..entry(began.time_ms, kind, subject, text) }]
        .into_iter()
        .chain(ends)
        .collect()
}

#[cfg(test)]
mod tests {
    use cairn_types::health::{Code, Finding};
    use cairn_types::status::MemberState;

    use super::super::incidents::tests::member;
    use super::*;

    const HOUR: u64 = 3_600_000;
    const NOW: u64 = 240 * HOUR;

    /// `changes` are the hour, the version and whether it is staged, oldest first.
    fn history(changes: &[(u64, &str, bool)]) -> History {
        let step = |(hour, version, is_staged): &(u64, &str, bool)| {
            let digest = Digest::of(version.as_bytes());
            let fields = serde_json::json!({
                "generation": 1, "directive": digest, "version": version, "digest": digest, "envelope_bytes": 1,
                "actor": "ann", "writer": "cli", "reason": "", "time_ms": hour * HOUR, "break_glass": false,
                "step": is_staged.then_some("step 1"),
            });
            serde_json::from_value(fields).unwrap()
        };
        History {
            channel: "h/p".to_owned(),
            generations: changes.iter().rev().map(step).collect(),
            kills: Vec::new(),
        }
    }

    fn lines(history: &History, schedules: &[(&str, &[Item])], log: &IncidentLog) -> Vec<String> {
        let schedule = |(version, items): &(&str, &[Item])| {
            (Digest::of(version.as_bytes()), Arc::new(Schedule { items: items.to_vec() }))
        };
        let timeline = build(history, &schedules.iter().map(schedule).collect(), log, NOW);
        let line = |one: &Entry| format!("{} {} {}", one.time_ms / HOUR, one.kind.name(), one.text);
        timeline.entries.iter().map(line).chain(timeline.unknown_versions.clone()).collect()
    }

    #[test]
    fn schedules_are_those_of_the_versions_that_were_live() {
        let at = |hour: u64| (hour * HOUR).cast_signed();
        let (daily, often) =
            (Item::every("daily", 24 * HOUR, 3 * HOUR), Item::every("tick", 1_000, 0));
        let (sale, dropped) = (
            Item::value("sale", (at(225), at(250)), None),
            Item::value("old", (at(235), at(236)), None),
        );
        let constant = Item::value("always", (at(1), i64::MAX), None);
        let first = [daily.clone(), sale.clone(), dropped, constant.clone(), often.clone()];
        let schedules = [("1", &first[..]), ("2", &[daily, sale, constant, often])];
        assert_eq!(
            lines(
                &history(&[(2, "0", false), (100, "1", false), (230, "2", false)]),
                &schedules,
                &IncidentLog::default()
            ),
            [
                "216 timer daily begins",
                "216 timer tick repeats every 1s",
                "219 timer daily ends",
                "225 value sale = 2 begins",
                "230 release 2, by ann",
                "240 timer daily begins",
                "243 timer daily ends",
                "250 value sale = 2 ends",
                "264 timer daily begins",
            ]
        );
    }

    #[test]
    fn a_baseline_stays_live_during_a_rollout_and_a_missing_version_is_named() {
        let value = [Item::value("p", ((235 * HOUR).cast_signed(), i64::MAX), None)];
        let history = history(&[(2, "1", false), (230, "2", true), (237, "2", false)]);
        let all = lines(&history, &[("1", &value)], &IncidentLog::default());
        assert_eq!(
            all[1..],
            ["235 value p = 2 begins", "237 release 2, by ann", "237 value p = 2 ends", "2"]
        );
    }

    #[test]
    fn kills_findings_and_hosts_appear_and_end() {
        let mut history = history(&[]);
        let (rule, actor, reason) = ("drop".to_owned(), "bob".to_owned(), "twice".to_owned());
        history.kills = vec![KillEvent {
            rule,
            off: true,
            actor,
            reason,
            time_ms: 239 * HOUR,
            lasts_ms: Some(2 * HOUR),
            signer: None,
        }];
        let crash = |node, channel| {
            Finding::new(Code::CrashLoop, "it crashes", "").on_node(node).on_channel(channel)
        };
        let mut log = IncidentLog::default();
        log.observe(&[], &[], 229 * HOUR);
        log.observe(
            &[crash("a", "h/p"), crash("b", "h/p"), crash("c", "h/other")],
            &[],
            230 * HOUR,
        );
        let changed = Finding { message: "it exits".to_owned(), ..crash("a", "h/p") };
        log.observe(&[changed, crash("b", "h/p")], &[], 230 * HOUR + 1);
        log.observe(&[], &[member("a", MemberState::Down)], 231 * HOUR);
        log.observe(&[], &[member("a", MemberState::Up)], 232 * HOUR);
        assert_eq!(
            lines(&history, &[], &log),
            [
                "230 finding crash_loop on a, b, such as: it crashes; later: it exits",
                "231 host down: a",
                "231 finding crash_loop has cleared on a, b",
                "232 host back: a",
                "239 kill disabled drop for 2h, by bob: twice",
                "241 kill the kill of drop expires",
            ]
        );
    }
}
