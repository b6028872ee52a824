//! Names what preceded a finding about games: the release of the host's version, and what its schedule began.
//!
//! Harm that begins after the bake time is what no canary sees. The order in time is all that is known, so the text
//! says "after", and never "because".

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cairn_gossip::Directive;
use cairn_gossip::directive::Kind;
use cairn_merkle::Digest;
use cairn_types::duration::approximate;
use cairn_types::health::{Code, Finding};
use cairn_types::schedule::{Item, Schedule, Subject, Timer};
use cairn_types::text::name_list;
use cairn_types::timeline::time_text;

use super::Inputs;
use crate::report::Report;

/// How long before a finding something may have begun. It covers the crashes that raise the finding.
const LEAD_MS: u64 = 10 * 60_000;
/// The same for a raised share of crashes, which shows only as matches end.
const RATE_LEAD_MS: u64 = 30 * 60_000;
/// A finding this soon after the agent's start may be about crashes that began before it.
const EARLY_MS: u64 = 3 * 60_000;
/// Maximum number of timers and values that are named, and of commands for each.
const NAMED_MAX: usize = 3;

/// Appends what preceded a finding to its next step. `host` is `None` if the finding concerns the whole channel.
pub(super) fn explain(mut finding: Finding, host: Option<&Report>, inputs: &Inputs<'_>) -> Finding {
    let Some((channel, chain)) =
        finding.channel.as_deref().and_then(|name| inputs.records.get_key_value(name))
    else {
        return finding;
    };
    let served = host.and_then(|report| report.channel(channel)?.active_digest);
    let Some(version) = served.or(chain.first().map(|one| one.target.digest)) else {
        return finding;
    };
    let lead_ms = if finding.code == Code::CrashRate.name() { RATE_LEAD_MS } else { LEAD_MS };
    let own_offset_ms = inputs.reports.first().map_or(0, |(_, own)| own.clock_offset_ms);
    let is_own =
        host.zip(inputs.reports.first()).is_some_and(|(one, own)| std::ptr::eq(one, own.1));
    let onset_ms = inputs.onsets.witnessed(&finding, is_own, inputs.time_ms);
    let began = (inputs.schedule)(version).zip(onset_ms);
    let mut parts = began.map_or_else(Vec::new, |(schedule, onset_ms)| {
        // A wrong clock moves the schedule on its host.
        let onset_ms = onset_ms.saturating_add_signed(
            host.map_or(0, |one| one.clock_offset_ms).saturating_sub(own_offset_ms),
        );
        starts(&schedule, onset_ms.saturating_sub(lead_ms), onset_ms, channel)
    });
    let running =
        host.into_iter().flat_map(|one| &one.overrides).filter(|one| one.channel == *channel);
    let running = Vec::from_iter(running.map(ToString::to_string));
    let started_ms = inputs.time_ms.saturating_sub(inputs.status.uptime_ms);
    let is_early = onset_ms.is_none_or(|ms| ms < started_ms.saturating_add(EARLY_MS));
    if !running.is_empty() && (parts.is_empty() || is_early) {
        parts.insert(
            0,
            format!(
                "while overrides run, which `cairn kill --param` stops: {}",
                name_list(&running)
            ),
        );
    }
    parts.extend(release(chain, version));
    if !parts.is_empty() {
        finding.next_step += &format!("; this came {}", parts.join("; and "));
    }
    finding
}

/// Describes the timers and values that began in a period, the latest first.
fn starts(schedule: &Schedule, from_ms: u64, onset_ms: u64, channel: &str) -> Vec<String> {
    let (from_ms, onset_ms) = (from_ms.cast_signed(), onset_ms.cast_signed());
    let all = schedule.items.iter().filter_map(|item| {
        let mut starts = item
            .periods(from_ms, onset_ms)
            .map(|(start, _)| start)
            .take_while(|start| *start >= from_ms);
        Some((starts.next()?, starts.next().is_some(), item))
    });
    let mut all = Vec::from_iter(all);
    // A timer that fires all the time precedes everything, so it comes last.
    all.sort_by_key(|(start_ms, is_frequent, _)| (*is_frequent, Reverse(*start_ms)));
    let timer_of = |item: &'_ Item| item.timer.as_ref().map(Timer::name).map(str::to_owned);
    let mut described = BTreeSet::new();
    let firsts =
        all.iter().filter(|(start_ms, _, item)| described.insert((*start_ms, timer_of(item))));
    let describe = |(start_ms, _, first): &(i64, bool, &Item)| {
        let items =
            all.iter().filter(|one| one.0 == *start_ms && timer_of(one.2) == timer_of(first));
        let items = Vec::from_iter(items.map(|one| one.2));
        let names = name_list(&Vec::from_iter(items.iter().map(|item| item.name())));
        let (gap, time) =
            (approximate(onset_ms.abs_diff(*start_ms)), time_text(start_ms.cast_unsigned()));
        format!("{gap} after the start of {names} at {time} ({})", kills(&items, channel))
    };
    firsts.take(NAMED_MAX).map(describe).collect()
}

/// Returns the commands that stop what `items` do.
fn kills(items: &[&Item], channel: &str) -> String {
    let targets = items.iter().flat_map(|item| match &item.subject {
        Subject::Timer { rules, .. } => rules.clone(),
        Subject::Value { param, .. } => vec![format!("--param {param}")],
    });
    let command = |target: &str| format!("`cairn kill {target} --channel {channel} --reason TEXT`");
    match &Vec::from_iter(
        BTreeSet::from_iter(targets).iter().take(NAMED_MAX).map(|one| command(one)),
    )[..]
    {
        [] => format!("to stop a rule that reads it: {}", command("RULE")),
        commands => format!("to stop it: {}", commands.join(", ")),
    }
}

/// Describes the change that brought a version to a channel, whose latest directives are `chain`.
fn release(chain: &[Directive], version: Digest) -> Option<String> {
    let latest = chain.first()?;
    let changes = chain.iter().enumerate().filter(|(_, one)| one.target.digest == version);
    let changes = Vec::from_iter(changes.map(|(at, one)| (Kind::of(one, chain.get(at + 1)), one)));
    let plan = |one: &Directive| {
        Directive::decode(&one.plan.as_ref()?.body)
            .ok()
            .filter(|plan| plan.target.digest == version)
    };
    let released = changes
        .iter()
        .find(|(kind, _)| *kind == Some(Kind::Release))
        .map(|(_, one)| (*one).clone());
    // The leader's steps may have displaced the release, and embed it.
    let released = released.or_else(|| changes.iter().rev().find_map(|(_, one)| plan(one)));
    let named =
        latest.line().into_iter().chain(latest.rollout.iter().map(|one| one.baseline.clone()));
    let name = changes
        .iter()
        .map(|(_, one)| one.target.clone())
        .chain(named)
        .find(|one| one.digest == version)?
        .version;
    let text = match released {
        Some(one) => {
            format!("after the release of {name} at {} by {}", time_text(one.time_ms), one.actor)
        }
        None => format!("after the release of {name}, which `cairn history` shows"),
    };
    let has_earlier =
        latest.rollout.is_some() || latest.line().iter().any(|one| one.digest != version);
    Some(match latest.target.digest == version {
        true if has_earlier => {
            format!(
                "{text} (to undo it: `cairn rollback --channel {} --from {name} --reason TEXT`)",
                latest.channel
            )
        }
        true => text,
        false => format!("{text}, which this host serves instead of {}", latest.target.version),
    })
}
