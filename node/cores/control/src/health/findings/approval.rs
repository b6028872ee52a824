//! Approval rules that protect nothing.

use cairn_types::health::{Code, Finding};
use cairn_types::status::Status;
use cairn_types::suggest;

use crate::admission::approval::enforcement::PREFIX;

pub(super) fn findings(status: &Status) -> Vec<Finding> {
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
