//! The findings about agents: membership, disks, and the versions that they serve.

use std::collections::{BTreeMap, BTreeSet};

use cairn_core::ConsumerError;
use cairn_types::health::{Code, Finding};
use cairn_types::status::{
    FETCH_CODE, MemberChannel, MemberState, MemberStatus, Status, StoppedHost, TEMPLATE_CODE,
    is_reload_fault, is_transient,
};
use cairn_types::suggest;
use cairn_types::text::name_list;

use super::Inputs;
use crate::archive::identity;
use crate::fleet::members::{channel_health, disk_detail};

const COMPARE_KEYS: &str = "compare `cairn keys show` on the trust directories of two hosts";

pub(super) fn findings(inputs: &Inputs<'_>) -> Vec<Finding> {
    let mut all = own(inputs);
    all.extend(others(inputs));
    all.extend(stopped(inputs.status));
    all.extend(unreleased(inputs));
    let reinstated = inputs.reports.iter().flat_map(|(_, report)| &report.reinstated_keys);
    all.extend(BTreeSet::from_iter(reinstated).into_iter().map(|name| {
        Finding::with_fix(
            Code::RevocationLost,
            &format!(
                "the key `{name}` was revoked, but a key list from an outdated copy lacks that"
            ),
            "run `cairn keys pull`, revoke it again if it is listed, and check `cairn history` and `cairn kill`",
        )
    }));
    for (_, report) in &inputs.reports {
        let name = &report.name;
        if !report.unreadable.is_empty() {
            let parts = name_list(&report.unreadable);
            let message = format!("{name} sends a status report with unreadable parts: {parts}");
            let fix = "run the same release there as on this node; until then its faults may go unnoticed";
            all.push(Finding::new(Code::ReportUnreadable, message, fix).on_node(name));
        }
        all.extend(report.holds_cursors.then(|| {
            let held = ConsumerError::CursorHeld;
            let cause = format!("{name} refuses its consumers: {held}");
            Finding::with_fix(Code::CursorsHeld, &cause, held.hint()).on_node(name)
        }));
        all.extend(report.is_overloaded.then(|| {
            let fix = "check its CPU limit, the host's load and swapping, and its disk's latency";
            Finding::new(Code::Overloaded, format!("{name} is overloaded"), fix).on_node(name)
        }));
        all.extend(report.channels.iter().filter_map(|one| {
            let reason = &one.rejected.as_ref().filter(|fault| fault.is_pending())?.reason;
            let message = format!("{name} is pending on {}: {reason}", one.channel);
            let fix = "wait, or empty the server; the agent retries";
            Some(
                Finding::new(Code::ReloadPending, message, fix)
                    .on_node(name)
                    .on_channel(&one.channel),
            )
        }));
    }
    all
}

fn own(Inputs { status, reports, due, .. }: &Inputs<'_>) -> Vec<Finding> {
    let refused = status.keys.refused.iter().map(|reason| {
        let message = format!("other nodes trust a different root key: {reason}");
        Finding::new(Code::OtherRoot, message, COMPARE_KEYS)
    });
    let foreign = status.foreign_peer.iter();
    let foreign = foreign.map(|reason| Finding::with_fix(Code::ForeignPeer, reason, identity::FIX));
    // An unreachable seed is harmless while other members are alive.
    let is_alone = !status.members.iter().any(|member| member.alive);
    let seeds = status.seeds.iter().filter(|_| is_alone).map(|seed| {
        Finding::new(
            Code::SeedUnreachable,
            format!("cannot join the cluster through seed {}: {}", seed.addr, seed.reason),
            "check the address, the firewall, and that cluster.key and root.pub are the fleet's",
        )
    });
    let disk = reports.first().filter(|(_, own)| own.disk_full).and_then(|(_, own)| {
        of_state("this node", MemberState::DiskFull, disk_detail(own.disk_hung), own.disk_hung, &[])
    });
    let channels = status.channels.iter().filter_map(|own| {
        let (own, channel) = (MemberChannel::from(own), &own.channel);
        let (state, detail) =
            channel_health(&own, *due.get(channel.as_str()).unwrap_or(&0), &status.downloads)?;
        of_state("this node", state, &detail, false, &[own])
    });
    let local = disk.into_iter().chain(channels).map(|one| one.on_node(&status.name));
    refused.chain(foreign).chain(seeds).chain(local).collect()
}

fn others(Inputs { status, reports, time_ms, .. }: &Inputs<'_>) -> Vec<Finding> {
    let hung = reports.iter().filter(|(_, report)| report.disk_hung);
    let hung = BTreeSet::from_iter(hung.map(|(node, _)| node.to_string()));
    let mut counts = BTreeMap::from([(status.name.as_str(), 1)]);
    for name in status.members.iter().filter_map(|member| member.name.as_deref()) {
        *counts.entry(name).or_insert(0) += 1;
    }
    let finding = |member: &MemberStatus| {
        let name = match member.name.as_deref() {
            Some(name) if counts[name] > 1 => format!("{name} ({})", member.addr),
            _ => member.label(),
        };
        let detail = member.detail.as_deref().unwrap_or_default();
        let is_hung = hung.contains(&member.node);
        let finding =
            of_state(&name, member.state, detail, is_hung, &member.channels)?.on_node(&name);
        let since_ms = member.down_ms.map_or(0, |down_ms| time_ms.saturating_sub(down_ms));
        Some(Finding { since_ms, ..finding })
    };
    status.members.iter().filter_map(finding).collect()
}

/// Groups the stopped agents of a channel, since a scale-in can leave many. A machine that shuts down may stop its
/// agent first, so they are a problem only on hosts that are known to be up.
fn stopped(status: &Status) -> impl Iterator<Item = Finding> {
    let mut groups = BTreeMap::<_, Vec<&StoppedHost>>::new();
    for host in &status.stopped {
        groups.entry((&host.channel, host.host_up || host.returned)).or_default().push(host);
    }
    groups.into_iter().filter_map(|((channel, is_up), hosts)| {
        Some(stopped_on(channel, &hosts)?.on_channel(channel).confirmed_if(is_up))
    })
}

fn stopped_on(channel: &str, hosts: &[&StoppedHost]) -> Option<Finding> {
    let names = |filter: fn(&StoppedHost) -> bool| {
        let all = hosts.iter().filter(|host| filter(host));
        let hosts = BTreeSet::from_iter(all.map(|host| (&host.name, &host.node)));
        let names = Vec::from_iter(hosts.into_iter().map(|(name, _)| name));
        (!names.is_empty()).then(|| name_list(&names))
    };
    let behind = names(|host| host.behind && !host.returned).map(|names| {
        format!("games may still run without the last change of {channel}: the agent is STOPPED on {names}")
    });
    let overdue = names(|host| host.overdue && !host.behind && !host.returned).map(|names| {
        format!(
            "games may still run, and would miss the next change of {channel}: the agent has been STOPPED \
             for five minutes or more on {names}"
        )
    });
    let returned = names(|host| host.returned && (host.behind || host.overdue)).map(|names| {
        format!(
            "games may still run, and get no changes of {channel}: the agent has returned with another --games \
             directory, or without their channel, on {names}"
        )
    });
    let mut fixes = Vec::new();
    fixes.extend((behind.is_some() || overdue.is_some()).then_some("start the agent there"));
    fixes.extend(returned.is_some().then_some(
        "restore that setting, or restart all of those games with the new directory or channel",
    ));
    let fix = format!(
        "{}; if you stop the games instead, this ends an hour after the stop",
        fixes.join("; ")
    );
    let causes = Vec::from_iter([behind, overdue, returned].into_iter().flatten());
    (!causes.is_empty()).then(|| Finding::new(Code::AgentStopped, causes.join("; "), fix))
}

/// Returns the finding for a node's state, if that is a fault.
fn of_state(
    name: &str,
    state: MemberState,
    detail: &str,
    has_hung_disk: bool,
    channels: &[MemberChannel],
) -> Option<Finding> {
    let faults = || channels.iter().filter_map(|one| one.rejected.as_ref());
    let has = |code: &str| faults().any(|fault| fault.code == code);
    let is_reload = faults().all(|one| is_transient(&one.code) || is_reload_fault(&one.code));
    let label = state.label();
    let (code, label, fix) = match state {
        MemberState::Up | MemberState::Pending | MemberState::Stopped | MemberState::Unknown => {
            return None;
        }
        MemberState::Down => (
            Code::MemberDown,
            label,
            "restart the agent, or run `cairn doctor` on its host; a retired host expires after an hour",
        ),
        MemberState::OtherRoot => (Code::OtherRoot, label, COMPARE_KEYS),
        MemberState::DiskFull if has_hung_disk => {
            (Code::DiskFull, "has a HUNG DISK", "repair the disk; the agent resumes by itself")
        }
        MemberState::DiskFull => {
            (Code::DiskFull, label, "free disk space; the agent resumes by itself")
        }
        MemberState::Lagging if has(FETCH_CODE) => (
            Code::MemberLagging,
            label,
            "start a member that has the version, or publish it again; the agent retries",
        ),
        MemberState::Lagging => (
            Code::MemberLagging,
            label,
            "fix the cause on that host, or read its agent's log; the agent retries",
        ),
        MemberState::Rejecting if is_reload => (
            Code::VersionRejected,
            "FAILED TO RELOAD",
            "fix the cause, and the agent retries within 5 minutes; or `cairn rollback`",
        ),
        MemberState::Rejecting if has(TEMPLATE_CODE) => (
            Code::VersionRejected,
            label,
            "correct that host's variables or secrets and restart its agent, or `cairn rollback`",
        ),
        MemberState::Rejecting => (
            Code::VersionRejected,
            label,
            "the previous version stays live there; publish a corrected one, or `cairn rollback`",
        ),
    };
    let separator = if state == MemberState::Down { " " } else { ": " };
    let subject = detail.split([':', ' ']).next();
    let channel =
        channels.iter().map(|one| &one.channel).find(|name| Some(name.as_str()) == subject);
    let finding = Finding::new(code, format!("{name} {label}{separator}{detail}"), fix);
    Some(Finding { channel: channel.cloned(), ..finding })
}

/// Returns the channels that a live node serves, and that have never had a release.
fn unreleased(Inputs { status, records, .. }: &Inputs<'_>) -> Vec<Finding> {
    let Status { joining, storing_records, controller, .. } = status;
    let alive = || status.members.iter().filter(|member| member.alive);
    // This node may not have received the fleet's releases yet.
    if *joining || *storing_records || !(*controller || alive().count() > 0) {
        return Vec::new();
    }
    let own = status.channels.iter().map(|one| (&one.channel, one.generation, status.name.clone()));
    let others = alive().flat_map(|member| {
        member.channels.iter().map(move |one| (&one.channel, one.generation, member.label()))
    });
    let mut released: BTreeSet<&str> = records.keys().copied().collect();
    let mut waiting = BTreeMap::<&str, Vec<String>>::new();
    for (channel, generation, node) in own.chain(others) {
        if generation == 0 {
            waiting.entry(channel).or_default().push(node);
        } else {
            released.insert(channel);
        }
    }
    waiting.retain(|channel, _| !released.contains(channel));
    let findings = waiting.into_iter().map(|(channel, nodes)| {
        let fix = match suggest::nearest_by_edits(channel, released.iter().copied()) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "roll out a version, or correct the `channels` setting".to_owned(),
        };
        let cause =
            format!("{channel} has never had a release, but is served by {}", name_list(&nodes));
        Finding::with_fix(Code::NeverReleased, &cause, &fix).on_channel(channel)
    });
    findings.collect()
}
