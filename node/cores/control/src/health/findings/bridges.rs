//! The findings that Kubernetes bridges report, about themselves and about their objects.

use std::collections::BTreeMap;

use cairn_gossip::NodeId;
use cairn_types::health::{Code, Finding, Refusal};

use crate::report::Report;

/// Returns one finding for each broken bridge, and one for each object, although several bridges may report it.
pub(super) fn findings(reports: &[(NodeId, &Report)]) -> Vec<Finding> {
    let (mut all, mut objects) = (Vec::new(), BTreeMap::new());
    for (_, report) in reports {
        for refusal in &report.refusals {
            let Refusal { channel, object, reason: Some(reason) } = refusal else { continue };
            match refusal.bridge_namespace() {
                Some(namespace) => all.push(broken_bridge(&report.name, namespace, reason)),
                None => _ = objects.insert((channel, object), reason),
            }
        }
    }
    for ((channel, object), reason) in objects {
        all.push(refused_object(object, reason).on_channel(channel));
    }
    all
}

fn broken_bridge(node: &str, namespace: &str, reason: &str) -> Finding {
    let (cause, fix) = reason.split_once("; ").unwrap_or((reason, "read the bridge's log"));
    let cause = format!("the bridge of namespace {namespace} on {node} is broken: {cause}");
    Finding::with_fix(Code::BridgeBroken, &cause, fix).on_node(node)
}

fn refused_object(object: &str, reason: &str) -> Finding {
    let rollback = |effect: &str, detail: &str| {
        Finding::new(
            Code::HelmRollback,
            format!("a Helm rollback of the RulesetRelease {object} {effect}: {detail}"),
            "check the live version with `cairn history`, and name the intended one in `helm upgrade`",
        )
    };
    match reason.split_once(": ") {
        Some(("NothingToUndo", detail)) => rollback("moved nothing", detail),
        Some(("Restored", detail)) => rollback("undoes an earlier rollback", detail),
        Some(("VersionHidden", detail)) => Finding::new(
            Code::VersionHidden,
            format!("the version of the RulesetRelease {object} is not applied: {detail}"),
            "if that version is bad, name the override's version in the chart; otherwise remove the override, with the command in `kubectl get rulesetreleases --all-namespaces --output wide`",
        ),
        _ => Finding::new(
            Code::ObjectRefused,
            format!("the RulesetRelease {object} is refused: {reason}"),
            "`kubectl get rulesetreleases --all-namespaces --output wide` gives the fix",
        ),
    }
}
