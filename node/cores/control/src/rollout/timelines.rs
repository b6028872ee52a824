//! The verdict of a step, for timelines of one canary and one host on the baseline.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_games::{Hold, Presence, Servers};
use cairn_gossip::{Directive, NodeId, Time};

use super::facts::evidence::Evidence;
use super::facts::roster::Roster;
use super::facts::view::View;
use super::state::RolloutState;
use super::verdict::Ending::{Quarantine, Withdraw};
use super::verdict::Outcome::{self, Fail, Pass};
use crate::command::ROLLOUT;
use crate::command::fixture::History;
use crate::fleet::Fleet;
use crate::report::{ChannelReport, LEVEL, Participation, Report};

/// Returns a host's report at the end of `timeline`, which has a symbol for the state of its servers in each second:
///
/// - `.` all are up, `v` one has vanished, `1` has exited with 1, `h` hangs, `o` a probed one has vanished
/// - `g` one is gone since another version, `G` the last of its program is, `e` one is gone since an earlier attempt
/// - `b` one has vanished on the baseline in this attempt, `B` in an earlier one
fn report(directive: &Directive, is_canary: bool, timeline: &str, nonce: Option<u64>) -> Report {
    let symbol = timeline.chars().last().unwrap();
    let is = |symbols: &str| symbols.contains(symbol);
    let presence = Presence {
        is_up: !is("G"),
        has_failed: is("1"),
        is_missed: is("gGe"),
        lost_earlier: is("e").into(),
        lost_on_baseline: is("B").into(),
        has_new_baseline_loss: is("b"),
        may_be_match: false,
    };
    let hold = if is("v1o") { Some(Hold::Dead) } else { is("h").then_some(Hold::Hung) };
    let hold =
        hold.or(timeline.chars().rev().take(3).any(|symbol| symbol == 'h').then_some(Hold::Baking));
    let mut part = Participation {
        requests: Default::default(),
        uptimes: Default::default(),
        services: Default::default(),
        channel: directive.channel.clone(),
        generation: directive.generation,
        included: is_canary,
        failed: None,
        added_by: is_canary.then_some(0),
        step: Some(0),
        evaluations: 0,
        measured: Default::default(),
        lengths: Default::default(),
        integrity: Default::default(),
        servers: Servers {
            count: 2,
            is_up: true,
            hung_count: is("h").into(),
            holds: hold.map(|hold| (hold, "world".into())).into_iter().collect(),
            programs: (!is("o")).then(|| ("world".into(), presence)).into_iter().collect(),
            ..Servers::default()
        },
    };
    part.measured.confirmed.extend(nonce);
    let tally = if is_canary { &mut part.measured.canary } else { &mut part.measured.baseline };
    tally.game_ms = timeline.len() as u64 * 2_000;
    tally.exits = timeline.contains(['v', '1', 'o', 'b']).into();
    tally.stalls = timeline.matches(".h").count() as u64;
    let served = ChannelReport {
        generation: directive.generation,
        active_generation: directive.generation,
        active_digest: Some(directive.target.digest),
        ..ChannelReport::idle(&directive.channel)
    };
    Report {
        addr: "host:7601".into(),
        level: LEVEL,
        channels: vec![served],
        rollouts: vec![part],
        ..Report::default()
    }
}

/// Runs a step with a bake time of 3 s and a deadline of 10 s. The last symbol of each timeline lasts.
fn attempt(
    history: &mut History,
    canary: &str,
    baseline: &str,
    stored: &mut Option<Evidence>,
) -> Outcome {
    history.set(1, ROLLOUT);
    history.stage(2, ROLLOUT);
    let record = history.record.as_ref().unwrap();
    let directive = Directive::decode(&record.newest().unwrap().body).unwrap();
    let mut rollout = directive.rollout.clone().unwrap();
    rollout.bake_ms = 3_000;
    rollout.limits.progress_deadline_ms = Some(10_000);
    rollout.limits.rolls_back_on_stall = true;
    let roster = Roster::new(super::identity(&directive).unwrap(), record);
    let mut state = RolloutState::new(roster, Time::ZERO);
    for second in 1..60 {
        let members = [(1, canary), (2, baseline)].map(|(id, timeline)| {
            let symbols = timeline.chars().chain(timeline.chars().last().into_iter().cycle());
            let so_far = String::from_iter(symbols.take(second));
            (NodeId([id; 16]), report(&directive, id == 1, &so_far, state.nonce()), false)
        });
        let view = View {
            boot: (NodeId([9; 16]), 1),
            own: &Report::default(),
            fleet: &Fleet::of_live(members.into_iter()),
            ports: &Default::default(),
            runs: &BTreeMap::new(),
            is_leader: true,
            metric_gates: &BTreeMap::new(),
            defects: Default::default(),
            scan_period: Duration::ZERO,
            confirmation_delay: Duration::ZERO,
            since_start: Duration::MAX,
            is_discovering: false,
            now: Time::from_millis(second as u64 * 1_000),
        };
        state.observe(&directive, &rollout, stored.take(), &view);
        if state.verdict.action().is_some() {
            break;
        }
    }
    *stored = Some(state.roster.evidence);
    state.verdict.outcome
}

#[test]
fn only_evidence_against_the_version_quarantines_it() {
    let hangs = &*".h".repeat(20);
    for (attempts, expected) in [
        (&[(".", ".")][..], Pass),
        (&[(".vvv.", ".")], Pass),
        (&[(".v", ".")], Fail(Withdraw)),
        (&[(".v", ".b")], Fail(Withdraw)),
        (&[(".1", ".")], Fail(Quarantine)),
        (&[(".h", ".")], Fail(Quarantine)),
        (&[(".o", ".")], Fail(Quarantine)),
        (&[(hangs, ".")], Fail(Quarantine)),
        (&[(hangs, hangs)], Fail(Withdraw)),
        (&[("g", ".")], Pass),
        (&[("G", ".")], Fail(Withdraw)),
        (&[(".v", "."), ("e", ".")], Fail(Withdraw)),
        (&[(".v", "."), (".", "e")], Fail(Withdraw)),
        (&[(".v", "."), ("e", ".b")], Fail(Withdraw)),
        (&[(".v", ".b"), ("e", "B")], Pass),
        (&[(".v", "."), (".v", ".")], Fail(Quarantine)),
        (&[(".v", "."), (".v", ".b")], Fail(Withdraw)),
        (&[("G", "."), (".v", ".")], Fail(Withdraw)),
    ] {
        let mut history = History::default();
        let mut stored = None;
        let outcomes = attempts
            .iter()
            .map(|(canary, baseline)| attempt(&mut history, canary, baseline, &mut stored));
        assert_eq!(Vec::from_iter(outcomes).last(), Some(&expected), "{attempts:?}");
    }
}
