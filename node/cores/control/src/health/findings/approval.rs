//! Approval rules that protect nothing, and agents that cannot follow them.

use cairn_types::health::{Code, Finding};
use cairn_types::status::Status;
use cairn_types::suggest;
use cairn_types::text::name_list;

use super::Inputs;
use crate::admission::approval::enforcement::PREFIX;
use crate::report::LEVEL_TARGETING;

pub(super) fn findings(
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
