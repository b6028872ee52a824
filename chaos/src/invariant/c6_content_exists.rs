//! C6: no change targets a version whose content is unavailable, and a later loss is reported. A version is
//! stored where `publish` reports: in etcd, or on the disks of two controllers unless there is only one.
//!
//! Changes that keep the version, and the leader's steps, must work even if content has been lost.

use std::time::Duration;

use cairn_types::blocker::BlockerKind;

use super::Violation;
use crate::timeline::{Publication, StatusCheck, Timeline, Write, Writer, before};

/// Maximum time for a node to report missing content: its sources fail (5 s), its search ends (5 s), and a
/// poll precedes each.
const SEARCH_LATENCY: Duration = Duration::from_secs(12);

/// Adds a violation for every change without content, false `publish` claim and unreported loss.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    let admitted =
        timeline.writes.iter().filter_map(|one| Some((one.at, change_without_content(one)?)));
    let published = timeline.publications.iter();
    let published = published.filter_map(|one| Some((one.at, false_claim(timeline, one)?)));
    let checks =
        timeline.checks.iter().filter_map(|one| Some((one.at, unreported_loss(timeline, one)?)));
    let problems = admitted.chain(published).chain(checks);
    found.extend(problems.map(|(at, message)| Violation { invariant: "C6", at, message }));
}

fn change_without_content(write: &Write) -> Option<String> {
    let Writer::Command(number) = write.writer else { return None };
    let (channel, version) = (&write.directive.channel, &write.directive.target.version);
    (write.changes_version && !write.has_content)
        .then(|| format!("command {number} changes {channel} to {version}, which is lost"))
}

fn false_claim(timeline: &Timeline, publication: &Publication) -> Option<String> {
    let Publication { at, agent, version, claim, is_in_etcd, missing_on } = publication;
    if claim.etcd {
        return (!is_in_etcd)
            .then(|| format!("publish claims that {version} is in etcd; it is not"));
    }
    if let Some(name) = claim.disks.iter().find(|name| missing_on.contains(name)) {
        return Some(format!("publish claims {version} is on the disk of {name}; it is not"));
    }
    let other = timeline.at(*at)?.nodes.iter().find(|node| {
        node.is_controller
            && node.process != *agent
            && timeline.is_reachable(*agent, node.process, *at, *at)
    })?;
    (claim.disks.len() < 2)
        .then(|| format!("{version} is on one disk only, although {} is a controller", other.name))
}

/// Finds a desired version that the agent needs and has not reported as lost within [`SEARCH_LATENCY`].
fn unreported_loss(timeline: &Timeline, check: &StatusCheck) -> Option<String> {
    let from = before(check.at, SEARCH_LATENCY);
    let agent = timeline.at(check.at)?.node(check.agent)?;
    agent.channels.iter().find_map(|(channel, state)| {
        let target = &state.directive.as_ref()?.target;
        let is_reported = check.blockers.iter().any(|blocker| {
            blocker.kind == BlockerKind::ContentMissing
                && blocker.channel.as_deref() == Some(channel)
        });
        // The end of a partition brings new sources, so the search begins again. So it does if a fragment arrives.
        let is_due = (agent.is_controller || state.is_served)
            && timeline.is_network_steady(from, check.at)
            && timeline.content_losses.iter().any(|gone| {
                gone.digest == target.digest
                    && gone.from <= from
                    && gone.until.is_none_or(|until| check.at < until)
            })
            && timeline.always(check.agent, (from, check.at), |_, agent| {
                agent.directive(channel).is_some_and(|then| then.target == *target)
                    && agent.channels[channel].fragments_count == state.fragments_count
            });
        (is_due && !is_reported).then(|| {
            format!("{} does not report that {} of {channel} is lost", agent.name, target.version)
        })
    })
}
