//! Detects approval rules that protect nothing, and agents that cannot follow them.

use cairn_bundle::trust::Keyring;
use cairn_gossip::BundleRef;
use cairn_types::channels::Channel;
use cairn_types::health::{Code, Finding};
use cairn_types::status::{KeysStatus, Status};
use cairn_types::suggest;

use crate::command::line;
use crate::findings::Inputs;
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

pub(crate) fn check(
    Inputs { status, reports, stopped_before_0_6, .. }: &Inputs<'_>,
) -> Vec<Finding> {
    if status.keys.approval.is_empty() {
        return Vec::new();
    }
    let describe = |code, names: &[String], action: &str| {
        let cause =
            format!("{PREFIX} agents before 0.6 follow no rollout, rollback or kill switch");
        let fix = format!("{action}: {}", name_list(names));
        (!names.is_empty()).then(|| Finding::with_fix(code, &cause, &fix))
    };
    let running = reports.iter().filter(|(_, report)| report.level < LEVEL_TARGETING);
    let running: Vec<String> = running.map(|(_, report)| report.name.clone()).collect();
    let older = [
        describe(Code::MemberTooOld, &running, "upgrade these"),
        describe(Code::ApprovalRule, stopped_before_0_6, "upgrade these before they start again"),
    ];
    older.into_iter().flatten().chain(unused_rules(status)).collect()
}

fn unused_rules(status: &Status) -> Vec<Finding> {
    let served = status.fleet_channels();
    let is_used = |rule: &str| match rule.strip_suffix('*') {
        Some(prefix) => served.iter().any(|name| name.starts_with(prefix)),
        None => served.contains(rule),
    };
    let describe = |rule: &String| {
        let hint = suggest::hint(rule, served.iter().copied());
        Finding::with_fix(Code::ApprovalRule, &format!("{PREFIX} no node serves {rule}"), &hint)
    };
    status.keys.approval.iter().filter(|rule| !is_used(rule)).map(describe).collect()
}
