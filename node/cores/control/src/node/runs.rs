//! The counts of runs: this node's own, and on a controller the fleet's with their verdicts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cairn_games::{
    Alarm, CleanExits, Counter, Counts, Hangs, Ledger, Membership, Runs, Subject, Verdict, Watch,
};
use cairn_gossip::{Replica, Time};
use cairn_merkle::decode;
use cairn_types::reader::Connections;
use cairn_types::traffic::ProgramRuns;
use serde::{Deserialize, Serialize};

use super::own_games::Followers;
use super::{Control, Effect, NodeRole};
use crate::host::{Facts, Host};
use crate::report::{Participation, report_interval, take_or_default};
use crate::timing::RUNS_SAVE_INTERVAL;

const FORMAT: u8 = 1;
/// Outside rollouts, counts are reported once in so many reporting intervals.
const IDLE_INTERVALS: u32 = 10;

/// Each map is by channel.
#[derive(Debug, Default)]
pub(super) struct RunCounts {
    pub(super) counters: BTreeMap<String, Counter>,
    watches: BTreeMap<String, Watch>,
    /// A controller's own verdicts, and on an agent the leader's.
    pub(super) verdicts: BTreeMap<String, Verdict>,
    /// Whether this node's report has counts that the watches lack.
    has_news: bool,
    /// The sum of the channels' generations at the last verdicts.
    generations: u64,
    reported_at: Time,
    saved: Saved,
    save_at: Time,
}

/// The content of `STATE/runs`, by channel. Later releases may append fields.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Saved {
    own: BTreeMap<String, Runs>,
    servers: BTreeMap<String, BTreeSet<String>>,
    departed: BTreeMap<String, Ledger>,
    /// Since 0.9, the clean exits of all records and these follow the other fields, unless there are none.
    /// Since 0.11, the hangs of all records and the alarms about hangs come last, after `followers`.
    #[serde(skip)]
    alarms: BTreeMap<String, Alarm>,
    /// Since 0.10, they follow those, unless there are none.
    #[serde(skip)]
    followers: BTreeMap<String, Followers>,
}

impl Saved {
    fn counts_mut(&mut self) -> impl Iterator<Item = &mut Counts> {
        let own = self.own.values_mut().flat_map(Runs::counts_mut);
        own.chain(self.departed.values_mut().flat_map(Ledger::counts_mut))
    }

    /// Appends the fields of each later release, up to the last one that has content.
    fn encode(&mut self) -> Vec<u8> {
        let (exits, hangs): (Vec<CleanExits>, Vec<Hangs>) =
            self.counts_mut().map(|counts| (counts.exits, counts.hangs)).unzip();
        // One alarm that 0.10 cannot read would cost it all that follows the counts.
        let (hang_alarms, alarms): (BTreeMap<_, _>, BTreeMap<_, _>) =
            self.alarms.iter().partition(|(_, alarm)| alarm.is_about_hangs());
        let has_exits = exits.iter().any(|exits| *exits != CleanExits::default());
        let has_hangs = hangs.iter().any(|hangs| *hangs != Hangs::default());
        let (saved, followers, bytes) = (&*self, &self.followers, vec![FORMAT]);
        let encoded = if has_hangs || !hang_alarms.is_empty() {
            postcard::serialize_with_flavor(
                &(saved, exits, alarms, followers, hangs, hang_alarms),
                bytes,
            )
        } else if !followers.is_empty() {
            postcard::serialize_with_flavor(&(saved, exits, alarms, followers), bytes)
        } else if has_exits || !alarms.is_empty() {
            postcard::serialize_with_flavor(&(saved, exits, alarms), bytes)
        } else {
            postcard::serialize_with_flavor(saved, bytes)
        };
        // Serialising these types into memory cannot fail.
        encoded.unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> Option<Saved> {
        type Alarms = BTreeMap<String, Alarm>;
        let (mut saved, mut rest) =
            decode::take_from_bytes::<Saved>(bytes.strip_prefix(&[FORMAT])?).ok()?;
        let (exits, mut alarms): (Vec<CleanExits>, Alarms) = take_or_default(&mut rest);
        let followers = take_or_default(&mut rest);
        let (hangs, hang_alarms): (Vec<Hangs>, Alarms) = take_or_default(&mut rest);
        saved.counts_mut().zip(exits).for_each(|(counts, stored)| counts.exits = stored);
        saved.counts_mut().zip(hangs).for_each(|(counts, stored)| counts.hangs = stored);
        alarms.extend(hang_alarms);
        Some(Saved { alarms, followers, ..saved })
    }
}

impl Control {
    /// Continues from the last [`Effect::SaveRuns`]. Returns false if that is damaged: the counts then start from zero.
    pub fn load_runs(&mut self, bytes: &[u8]) -> bool {
        let saved = Saved::decode(bytes);
        let is_intact = saved.is_some() || bytes.is_empty();
        let Saved { mut own, mut servers, departed, mut alarms, followers } =
            saved.unwrap_or_default();
        self.runs.saved.followers.clone_from(&followers);
        self.own_games.load(followers);
        for channel in &self.profile.channels {
            let counter = Counter::resume(own.remove(channel).unwrap_or_default());
            self.runs.counters.insert(channel.clone(), counter);
            let monitor = self.monitors.entry(channel.clone()).or_default();
            monitor.expect(servers.remove(channel).unwrap_or_default());
        }
        if self.profile.role != NodeRole::Agent {
            for (channel, ledger) in departed {
                let watch = self.runs.watches.entry(channel.clone()).or_default();
                watch.ledger = ledger;
                watch.alarm = alarms.remove(&channel);
            }
        }
        is_intact
    }

    pub(super) fn save_runs(
        &mut self,
        replica: &Replica,
        host: &dyn Host,
        facts: &Facts,
        now: Time,
    ) -> Option<Effect> {
        // A crash must not lose the fact that there are in-process games.
        let is_new_follower = |name: &String| {
            let Connections { in_state, in_shared, .. } = host.connections(name);
            (in_state || in_shared) && !self.runs.saved.followers.contains_key(name)
        };
        let has_new_follower =
            !replica.config().is_ephemeral && self.profile.channels.iter().any(is_new_follower);
        if now < self.runs.save_at && !facts.leaving && !has_new_follower {
            return None;
        }
        self.runs.save_at = now.plus(RUNS_SAVE_INTERVAL);
        let servers = self.monitors.iter().map(|(name, monitor)| (name.clone(), monitor.servers()));
        let watches = self.runs.watches.iter();
        let saved = Saved {
            own: self.runs.own(),
            followers: self.followers(replica, host, facts),
            servers: servers.filter(|(_, names)| !names.is_empty()).collect(),
            alarms: watches
                .clone()
                .filter_map(|(name, watch)| Some((name.clone(), watch.alarm.clone()?)))
                .collect(),
            departed: watches
                .map(|(name, watch)| (name.clone(), watch.ledger.without_live_nodes()))
                .collect(),
        };
        let is_new = std::mem::replace(&mut self.runs.saved, saved) != self.runs.saved;
        is_new.then(|| Effect::SaveRuns(Bytes::from(self.runs.saved.encode())))
    }

    /// Returns the counts for this node's report. They are refreshed by time and not by crashes, or the fleet's
    /// total would lack more clean runs than crashed ones. A confirmation covers every ending before it.
    pub(super) fn reported_runs(
        &mut self,
        parts: &[Participation],
        is_urgent: bool,
        replica: &Replica,
        now: Time,
    ) -> BTreeMap<String, Runs> {
        let confirms = parts.iter().any(|part| {
            self.own
                .rollout(&part.channel)
                .is_none_or(|known| known.measured.confirmed != part.measured.confirmed)
        });
        let interval = report_interval(replica) * if parts.is_empty() { IDLE_INTERVALS } else { 1 };
        if !is_urgent && !confirms && now.since(self.runs.reported_at) < interval {
            return self.own.runs.clone();
        }
        let own = self.runs.own();
        self.runs.has_news |= own != self.own.runs;
        self.runs.reported_at = now;
        own
    }

    /// Returns the verdicts for a controller's report. Only the leader explains rollouts.
    pub(super) fn reported_verdicts(&self) -> BTreeMap<String, Verdict> {
        if self.profile.role == NodeRole::Agent {
            return BTreeMap::new();
        }
        let mut verdicts = self.runs.verdicts.clone();
        verdicts.retain(|_, verdict| {
            if !self.election.is_leader() {
                *verdict = Verdict { alarm: verdict.alarm.take(), ..Verdict::default() };
            }
            verdict.alarm.is_some() || verdict.summary.is_some() || verdict.wait.is_some()
        });
        verdicts
    }

    /// Brings the verdicts up to date with the fleet's reports.
    pub(super) fn observe_runs(&mut self, replica: &Replica, now: Time) {
        if self.profile.role == NodeRole::Agent {
            let mut reports = self.fleet.priority_reports().map(|(_, report)| report);
            let leader = reports.find(|report| report.reachability.is_some_and(|it| it.is_leader));
            self.runs.verdicts =
                leader.map(|report| report.controller.verdicts.clone()).unwrap_or_default();
            return;
        }
        let generations =
            replica.channels().map(|name| replica.generation(name)).fold(0, u64::wrapping_add);
        let has_changed = std::mem::replace(&mut self.runs.generations, generations) != generations;
        let may_expire = self.runs.watches.values().any(|watch| watch.alarm.is_some());
        if !self.record_runs(replica) && !has_changed && !may_expire && self.rollouts.is_empty() {
            return;
        }
        self.runs.verdicts.clear();
        for (channel, watch) in &mut self.runs.watches {
            let Some(directive) = replica.directive(channel) else { continue };
            let rollout = directive.rollout.as_ref();
            let evidence = rollout.and(self.rollouts.evidence(channel));
            let baseline =
                rollout.map(|it| &it.baseline).or_else(|| watch.ledger.last_good(&directive.prior));
            let subject = Subject {
                version: directive.target.digest,
                baseline: baseline.map(|it| it.digest),
                step: rollout.map(|it| (it.step, Duration::from_millis(it.bake_ms.into()))),
                failed: &evidence.map(|evidence| evidence.failed_nodes()).unwrap_or_default(),
            };
            let own = self.profile.node;
            watch.ledger.update_members(|node| {
                if *node == own { Membership::Live } else { self.fleet.membership(node) }
            });
            let mut verdict = watch.observe(&subject, now);
            if let Some((text, digest)) =
                verdict.alarm.as_mut().zip(watch.alarm.as_ref().map(Alarm::baseline))
            {
                let mut known =
                    baseline.into_iter().chain(&directive.prior).chain([&directive.target]);
                let name =
                    known.find(|known| known.digest == digest).map(|known| known.version.clone());
                *text = format!("{text} {}", name.unwrap_or_else(|| digest.to_string()));
            }
            self.runs.verdicts.insert(channel.clone(), verdict);
        }
    }

    /// Passes the counts that have changed to the watches, and returns whether there were any.
    fn record_runs(&mut self, replica: &Replica) -> bool {
        let mut reports = self.fleet.take_runs();
        if std::mem::take(&mut self.runs.has_news) {
            reports.insert(self.profile.node, crate::fleet::ReportedRuns::of(&self.own, false));
        }
        let has_news = !reports.is_empty();
        for (node, report) in reports {
            for (channel, runs) in
                report.runs.into_iter().filter(|(name, _)| replica.channel(name).is_some())
            {
                let watch = self.runs.watches.entry(channel).or_default();
                watch.record(node, report.name.clone(), runs, report.is_ephemeral);
            }
        }
        has_news
    }

    /// Returns the ended runs on each channel's desired and recent versions: the fleet's on a controller, and
    /// otherwise this node's.
    pub fn program_runs(&self, replica: &Replica) -> Vec<ProgramRuns> {
        let mut all = Vec::new();
        for directive in replica.channels().filter_map(|name| replica.directive(name)) {
            let channel = &directive.channel;
            let baseline = directive.rollout.as_ref().map(|rollout| &rollout.baseline);
            let quarantined = directive.quarantined.first().map(|entry| &entry.version);
            let versions =
                [Some(&directive.target), baseline.or(directive.prior.first()), quarantined];
            for (version, digest) in BTreeMap::from_iter(
                versions.into_iter().flatten().map(|it| (&it.version, it.digest)),
            ) {
                let records =
                    match (self.runs.watches.get(channel), self.runs.counters.get(channel)) {
                        (Some(watch), _) => watch.ledger.totals(digest, &BTreeSet::new()),
                        (_, Some(own)) => own
                            .runs()
                            .on(digest)
                            .map(|(name, record)| (name.clone(), *record))
                            .collect(),
                        _ => continue,
                    };
                all.extend(records.into_iter().map(|(program, record)| ProgramRuns {
                    channel: channel.clone(),
                    version: version.clone(),
                    program,
                    clean: record.counts.clean,
                    unclosed: record.counts.exits.unclosed,
                    crashed: record.counts.crashed,
                    depends_on_timing: record.counts.depends_on_timing(),
                }));
            }
        }
        all.retain(|runs| runs.clean > 0 || runs.crashed > 0);
        all
    }
}

impl RunCounts {
    fn own(&self) -> BTreeMap<String, Runs> {
        let all =
            self.counters.iter().map(|(name, counter)| (name.clone(), counter.runs().clone()));
        all.filter(|(_, runs)| !runs.0.is_empty()).collect()
    }

    #[cfg(debug_assertions)]
    pub(super) fn check_invariants(&self, role: NodeRole) {
        self.counters.values().for_each(Counter::check_invariants);
        self.watches.values().for_each(|watch| watch.ledger.check_invariants());
        assert!(role != NodeRole::Agent || self.watches.is_empty(), "an agent judges runs");
    }
}

#[cfg(test)]
mod tests {
    use cairn_games::Record;
    use cairn_gossip::NodeId;

    use super::*;
    use crate::golden::{golden, runs};

    #[test]
    fn format_1_is_stable_and_a_torn_file_is_ignored() {
        let mut ledger = Ledger::default();
        ledger.record(NodeId([7; 16]), "pod-7".into(), runs());
        let mut saved = Saved {
            own: [("hunt/prod".into(), runs())].into(),
            servers: [("hunt/prod".into(), ["world".into()].into())].into(),
            departed: [("hunt/beta".into(), ledger)].into(),
            ..Saved::default()
        };
        let bytes = golden("runs.bin", &saved.encode());
        assert_eq!(Saved::decode(&bytes), Some(saved));
        assert!((0..bytes.len()).all(|length| Saved::decode(&bytes[..length]).is_none()));
    }

    #[test]
    fn in_process_games_follow_the_fields_of_0_9() {
        let games = Followers {
            directory: Some("/run/cairn/games".into()),
            version: Some(cairn_merkle::Digest([5; 32])),
            kills: 601,
            stopped_ms: Some(602),
        };
        let mut saved = Saved { own: [("hunt/prod".into(), runs())].into(), ..Saved::default() };
        let earlier = saved.encode();
        saved.followers.insert("hunt/prod".into(), games);
        let bytes = golden("runs-followers.bin", &saved.encode());
        assert!(bytes.starts_with(&earlier));
        assert_eq!(Saved::decode(&bytes), Some(saved));
    }

    #[test]
    fn clean_exits_and_the_finding_follow_format_1() {
        let [baseline, version] = [5, 6].map(|byte| cairn_merkle::Digest([byte; 32]));
        let subject =
            Subject { version, baseline: Some(baseline), step: None, failed: &BTreeSet::new() };
        let mut watch = Watch::default();
        for crashed in 0..6 {
            let exits = CleanExits { orderly: 2, unclosed: 1 };
            let counts = Counts {
                clean: 3,
                crashed,
                failed: crashed,
                lost: crashed,
                exits,
                ..Counts::default()
            };
            let programs = [("arena".into(), Record { counts, ..Record::default() })].into();
            watch.record(NodeId([7; 16]), "pod-7".into(), Runs(vec![(version, programs)]), true);
            watch.observe(&subject, Time::from_millis(crashed * 3_000));
        }
        let mut saved = Saved {
            own: [("hunt/prod".into(), runs())].into(),
            departed: [("hunt/beta".into(), watch.ledger)].into(),
            alarms: [("hunt/beta".into(), watch.alarm.unwrap())].into(),
            ..Saved::default()
        };
        let mut loaded = Saved::decode(&golden("runs-exits.bin", &saved.encode())).unwrap();
        assert_eq!((&loaded.own, &loaded.departed), (&saved.own, &saved.departed));

        let mut restarted = Watch::default();
        restarted.alarm = loaded.alarms.remove("hunt/beta");
        let text = restarted.observe(&subject, Time::ZERO).alarm.unwrap();
        assert!(text.starts_with("5 of 8 runs of arena have crashed"), "{text}");
    }

    #[test]
    fn hangs_and_their_finding_follow_the_fields_of_0_10() {
        let [baseline, version] = [5, 6].map(|byte| cairn_merkle::Digest([byte; 32]));
        let subject =
            Subject { version, baseline: Some(baseline), step: None, failed: &BTreeSet::new() };
        let programs = |hung, steady| {
            let exits = CleanExits { orderly: hung + steady, unclosed: 0 };
            let hangs = Hangs { hung, steady };
            let counts = Counts { clean: hung + steady, exits, hangs, ..Counts::default() };
            [("arena".into(), Record { counts, ..Record::default() })].into()
        };
        let mut watch = Watch::default();
        for hung in 0..10 {
            let runs = Runs(vec![(version, programs(hung, 0)), (baseline, programs(0, 40))]);
            watch.record(NodeId([7; 16]), "pod-7".into(), runs, true);
            watch.observe(&subject, Time::from_millis(hung * 3_000));
        }
        let games = Followers { directory: None, version: None, kills: 601, stopped_ms: None };
        let mut saved = Saved {
            own: [("hunt/prod".into(), Runs(vec![(version, programs(205, 206))]))].into(),
            departed: [("hunt/beta".into(), watch.ledger)].into(),
            alarms: [("hunt/beta".into(), watch.alarm.unwrap())].into(),
            followers: [("hunt/prod".into(), games)].into(),
            ..Saved::default()
        };
        let bytes = golden("runs-hangs.bin", &saved.encode());
        let mut loaded = Saved::decode(&bytes).unwrap();
        let mut restarted = Watch::default();
        restarted.alarm = loaded.alarms.remove("hunt/beta");
        let text = restarted.observe(&subject, Time::ZERO).alarm.unwrap();
        assert!(text.starts_with("9 of 9 runs of arena have hung, against 0 of 40"), "{text}");
        saved.alarms.clear();
        assert_eq!(loaded, saved);

        // Release 0.10 reads the part that it would have written, and ignores the rest.
        saved.counts_mut().for_each(|counts| counts.hangs = Hangs::default());
        let released = saved.encode();
        assert!(bytes.len() > released.len() && bytes.starts_with(&released));
    }
}
