//! Detects approval rules that protect nothing, and agents that cannot follow them.

use cairn_bundle::trust::Keyring;
use cairn_gossip::BundleRef;
use cairn_types::channels::Channel;
use cairn_types::status::{KeysStatus, Status};
use cairn_types::suggest;

use crate::command::line;
use crate::fleet::{Fleet, Member};
use crate::report::{LEVEL_TARGETING, name_list};

/// Begins every problem and warning of this module.
const PREFIX: &str = "approval rule:";

/// Refuses a release if the operator's `own` key list is newer than the controller's, and only it has a rule for
/// the channel. Either the list was never sent, or the controller was restored from an older backup.
pub fn check_installed(
    own: &Keyring,
    controller: &KeysStatus,
    current: &Channel,
    target: &BundleRef,
) -> Result<(), String> {
    let (serial, channel) = (own.list().serial, &current.channel);
    let is_newer = own.cluster() == controller.cluster && serial > controller.serial;
    let is_missing = own.approvals().rule(channel).is_some() && !current.needs_approval;
    let was_live = line::is_earlier(current, &target.digest)
        || current.stable_versions().first().is_some_and(|live| live.digest == target.digest);
    if is_newer && is_missing && !was_live {
        return Err(format!(
            "key list {serial} requires a second person on {channel}, but the controller has list {}",
            controller.serial
        ));
    }
    Ok(())
}

/// Returns the problems and warnings of a status that concern approval rules.
pub fn findings(status: &Status) -> impl Iterator<Item = &String> {
    status.problems.iter().chain(&status.warnings).filter(|text| text.starts_with(PREFIX))
}

pub(crate) fn add_findings(status: &mut Status, fleet: &Fleet) {
    if status.keys.approval.is_empty() {
        return;
    }
    let describe = |names: Vec<String>, action: &str| {
        (!names.is_empty()).then(|| {
            format!(
                "{PREFIX} agents before 0.6 follow no rollout, rollback or kill switch; {action}: {}",
                name_list(&names)
            )
        })
    };
    let running = fleet.without_targeting().map(Member::name).collect();
    status.problems.extend(describe(running, "upgrade these"));
    let stopped = fleet.all().filter(|one| {
        let may_return = (one.live.is_none() || one.is_leaving()) && !one.is_ephemeral;
        may_return && one.report.as_ref().is_some_and(|report| report.level < LEVEL_TARGETING)
    });
    let stopped = stopped.map(Member::name).collect();
    status.warnings.extend(describe(stopped, "upgrade these before they start again"));
    status.warnings.extend(unused_rules(status));
}

fn unused_rules(status: &Status) -> Vec<String> {
    let served = status.fleet_channels();
    let is_used = |rule: &str| match rule.strip_suffix('*') {
        Some(prefix) => served.iter().any(|name| name.starts_with(prefix)),
        None => served.contains(rule),
    };
    let describe = |rule: &String| {
        format!("{PREFIX} no node serves {rule}; {}", suggest::hint(rule, served.iter().copied()))
    };
    status.keys.approval.iter().filter(|rule| !is_used(rule)).map(describe).collect()
}
