//! The member list of a status: each other node once, with its health.

use std::time::Duration;

use cairn_gossip::{NodeId, Replica, Time};
use cairn_types::duration::show;
use cairn_types::status::{Download, MemberChannel, MemberState, MemberStatus, is_transient};

use super::{Fleet, Lag, LiveNodes, Member};
use crate::host::channel::{directive, version_name};
use crate::report::{ChannelReport, Report};

/// The status detail of a node with a full disk.
const DISK_FULL: &str = "it rejects events and versions until disk space is freed";
const DISK_HUNG: &str = "it rejects events and versions until its writes complete";

/// Returns all other nodes: the live ones, then those that are down. `own` is this node's report.
pub(crate) fn statuses(
    replica: &Replica,
    fleet: &Fleet,
    own: &Report,
    lag: &Lag,
    now: Time,
) -> Vec<MemberStatus> {
    let live_nodes = LiveNodes::of(fleet, own);
    let view = replica.view();
    let status = |member: &Member| {
        let mut status = status_from_report(replica, member);
        if let Some((peer, addr)) = &member.live {
            let health = member.report.as_ref().map(|report| {
                node_health(report, &own.root, |served| {
                    lag.due_at_member(served, member.known_since, now)
                })
            });
            (status.state, status.detail) = health.unwrap_or_default();
            status.addr = addr.to_string();
            status.alive = !member.is_leaving();
            status.connected = view.iter().any(|(other, is_up)| other.peer == *peer && *is_up);
            status.watches = member
                .report
                .as_ref()
                .and_then(|report| report.reachability)
                .is_some_and(|reach| reach.reaches);
        }
        if let Some(downtime) = member.down.map(|down| down.downtime(now)) {
            let down_ms = u64::try_from(downtime.as_millis()).unwrap_or(u64::MAX);
            status.state =
                if member.is_leaving() { MemberState::Stopped } else { MemberState::Down };
            status.detail = Some(format!("for {}", show(Duration::from_millis(down_ms))));
            status.down_ms = Some(down_ms);
        }
        status
    };
    // A sidecar follows its siblings only once it has been asked about them.
    let vanished = fleet.vanished.channels(fleet.members.values(), now).filter(|(channel, _)| {
        !replica.config().is_ephemeral && directive(replica, channel).is_some()
    });
    let vanished = vanished.map(|(channel, downtime)| MemberStatus {
        detail: Some(format!("for {}, and none has joined since", show(downtime))),
        ..unnamed(channel, downtime)
    });
    fleet.all().filter(|member| !live_nodes.replaces(member)).map(status).chain(vanished).collect()
}

/// Returns the entry, with a zero id, that represents a channel's down members whose identities are not kept.
pub(crate) fn unnamed(channel: &str, downtime: Duration) -> MemberStatus {
    MemberStatus {
        node: NodeId([0; 16]).to_string(),
        name: Some(format!("agents of {channel}")),
        channels: vec![MemberChannel::idle(channel)],
        state: MemberState::Down,
        down_ms: Some(u64::try_from(downtime.as_millis()).unwrap_or(u64::MAX)),
        has_games: true,
        ..MemberStatus::default()
    }
}

/// Returns the part of a member's status that comes from its report.
fn status_from_report(replica: &Replica, member: &Member) -> MemberStatus {
    let unknown = MemberStatus {
        node: member.node.to_string(),
        has_games: true,
        ephemeral: Some(member.is_ephemeral),
        ..MemberStatus::default()
    };
    let Some(report) = &member.report else { return unknown };
    let channel = |served: &ChannelReport| MemberChannel {
        active: served
            .active_digest
            .and_then(|digest| version_name(replica, &served.channel, &digest)),
        ..served.into()
    };
    MemberStatus {
        name: Some(report.name.clone()),
        release: report.release().map(|release| release.to_string()),
        zone: Some(report.zone.clone()).filter(|zone| !zone.is_empty()),
        labels: report.labels.clone(),
        has_games: !report.no_games,
        controller: member.is_controller(),
        api: report.controller.api.clone(),
        secrets: report.secrets.clone(),
        addr: report.addr.clone(),
        channels: report.channels.iter().map(channel).collect(),
        channels_truncated: report.truncated,
        usage: report.usage.clone(),
        trials: report.rollouts.iter().map(Into::into).collect(),
        downloads: report.downloads.clone(),
        game_zones: report.game_zones.clone(),
        ..unknown
    }
}

pub(crate) fn disk_detail(is_hung: bool) -> &'static str {
    if is_hung { DISK_HUNG } else { DISK_FULL }
}

/// Returns the reason why a node cannot store a version.
pub(crate) fn disk_cause(is_hung: bool) -> &'static str {
    if is_hung { "its disk is hung" } else { "its disk is full" }
}

/// Returns a node's health from its report. `due` returns a channel's expected generation.
fn node_health(
    report: &Report,
    root: &str,
    due: impl Fn(&ChannelReport) -> u64,
) -> (MemberState, Option<String>) {
    if report.is_leaving {
        return (MemberState::Stopped, None);
    }
    if !report.root.is_empty() && report.root != root {
        let detail = format!("its root key is {}, this node's is {root}", report.root);
        return (MemberState::OtherRoot, Some(detail));
    }
    let health = report
        .channels
        .iter()
        .filter_map(|one| channel_health(&one.into(), due(one), &report.downloads));
    match health.max_by_key(|(state, _)| *state) {
        // The disk is the likely cause of the lag.
        Some((MemberState::Lagging, late)) if report.disk_full => {
            (MemberState::DiskFull, Some(format!("{}; {late}", disk_detail(report.disk_hung))))
        }
        None | Some((MemberState::Pending, _)) if report.disk_full => {
            (MemberState::DiskFull, Some(disk_detail(report.disk_hung).to_owned()))
        }
        Some((state, detail)) => (state, Some(detail)),
        None => (MemberState::Up, report.downloads.first().map(Download::to_string)),
    }
}

/// A node whose download is making progress is not lagging, however long that takes.
pub(crate) fn channel_health(
    served: &MemberChannel,
    due: u64,
    downloads: &[Download],
) -> Option<(MemberState, String)> {
    let channel = &served.channel;
    match &served.rejected {
        Some(busy) if busy.is_pending() => {
            Some((MemberState::Pending, format!("{channel}: {}", busy.reason)))
        }
        Some(rejected) if !is_transient(&rejected.code) => {
            let detail = format!("{channel}: {} ({})", rejected.reason, rejected.code);
            Some((MemberState::Rejecting, detail))
        }
        None if downloads.iter().any(|download| download.channel == *channel) => None,
        reason if served.active_generation < due => {
            let reason =
                reason.as_ref().map(|reason| format!(": {}", reason.reason)).unwrap_or_default();
            let detail =
                format!("{channel} is at generation {} of {due}{reason}", served.active_generation);
            Some((MemberState::Lagging, detail))
        }
        Some(fault) if fault.is_unwritten() && served.generation <= due => {
            let detail = format!("{channel} is not written for games: {}", fault.reason);
            Some((MemberState::Lagging, detail))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use cairn_types::status::{FETCH_CODE, RELOAD_PENDING_CODE, Rejection};

    use super::*;

    fn report_of(name: &str, addr: &str) -> Report {
        Report { name: name.to_owned(), addr: addr.to_owned(), ..Report::default() }
    }

    #[test]
    fn full_disk_is_reported_with_resulting_lag() {
        let mut report = report_of("game-4", "game-4:1");
        let health = |report: &Report| node_health(report, "root", |_| 4);
        assert_eq!(health(&report), (MemberState::Up, None));
        report.disk_full = true;
        assert_eq!(health(&report), (MemberState::DiskFull, Some(DISK_FULL.to_owned())));
        report.channels = vec![ChannelReport {
            channel: "hunt/prod".to_owned(),
            generation: 4,
            active_generation: 3,
            active_digest: None,
            rejected: None,
        }];
        let late = format!("{DISK_FULL}; hunt/prod is at generation 3 of 4");
        assert_eq!(health(&report), (MemberState::DiskFull, Some(late)));
    }

    #[test]
    fn channel_is_rejecting_lagging_or_healthy() {
        let with_downloads = |active: u64, code: Option<&str>, downloads: &[Download]| {
            let channel = MemberChannel {
                channel: "hunt/prod".to_owned(),
                generation: 5,
                active_generation: active,
                active: None,
                active_digest: None,
                rejected: code
                    .map(|code| Rejection { code: code.to_owned(), reason: "why".to_owned() }),
            };
            channel_health(&channel, 4, downloads)
        };
        let health = |active, code| with_downloads(active, code, &[]);
        let download = Download {
            channel: "hunt/prod".into(),
            version: "2.0.0".into(),
            received_bytes: 1,
            total_bytes: 2,
        };
        assert_eq!(with_downloads(3, None, &[download]), None);
        assert_eq!(health(4, None), None);
        assert_eq!(health(4, Some(FETCH_CODE)), None);
        let lagging = |reason: &str| format!("hunt/prod is at generation 3 of 4{reason}");
        assert_eq!(health(3, None), Some((MemberState::Lagging, lagging(""))));
        assert_eq!(health(3, Some(FETCH_CODE)), Some((MemberState::Lagging, lagging(": why"))));
        let rejecting = "hunt/prod: why (stage.smoke)".to_owned();
        assert_eq!(health(4, Some("stage.smoke")), Some((MemberState::Rejecting, rejecting)));
    }

    #[test]
    fn pending_node_hides_no_problem() {
        let rejected = Some(Rejection { code: RELOAD_PENDING_CODE.into(), reason: "busy".into() });
        let served = ChannelReport { rejected, ..ChannelReport::idle("h/p") };
        let mut report = Report { channels: vec![served], ..Report::default() };
        let state_of = |report: &Report| node_health(report, "root", |_| 4).0;
        assert_eq!(state_of(&report), MemberState::Pending);
        assert_eq!(state_of(&Report { disk_full: true, ..report.clone() }), MemberState::DiskFull);
        report.channels.push(ChannelReport::idle("h/q"));
        assert_eq!(state_of(&report), MemberState::Lagging);
    }
}
