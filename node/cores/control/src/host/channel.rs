//! The progress of a channel's desired version on this node.

use cairn_core::{Agent, StageFault};
use cairn_gossip::{Directive, Replica};
use cairn_merkle::Digest;
use cairn_types::status::{
    ChannelStatus, DISK_CODE, FETCH_CODE, Progress, RELOAD_PENDING_CODE, Rejection, is_host_fault,
};

use crate::host::Host;

/// Returns the current directive of a channel, unless the channel is deleted.
pub(crate) fn directive<'a>(replica: &'a Replica, channel: &str) -> Option<&'a Directive> {
    replica.directive(channel).filter(|directive| !directive.deleted)
}

/// Returns the name of a version that a node serves on a channel.
pub(crate) fn version_name(replica: &Replica, channel: &str, digest: &Digest) -> Option<String> {
    let referenced = replica
        .directive(channel)
        .into_iter()
        .flat_map(|one| one.stable_versions().chain([&one.target]));
    let mut known = referenced.chain(replica.head(digest).map(|head| &head.bundle));
    known.find(|version| version.digest == *digest).map(|version| version.version.clone())
}

/// Returns the status of each of `names`, without its staleness.
pub(crate) fn statuses(core: &Agent, host: &dyn Host, names: &[String]) -> Vec<ChannelStatus> {
    let activations = core.channels();
    let activation = |name: &str| activations.iter().find(|one| one.channel == name);
    names.iter().map(|name| status(core, host, name, activation(name))).collect()
}

/// Chooses between a fault of the managed files and one of the host. A step can pass with a postponed reload,
/// so it must not hide that other games lack the version.
fn more_serious(files: Option<StageFault>, host: Option<StageFault>) -> Option<StageFault> {
    let is_unwritten = host.as_ref().is_some_and(|fault| fault.code == DISK_CODE);
    files.filter(|fault| !(is_unwritten && fault.code == RELOAD_PENDING_CODE)).or(host)
}

fn status(
    core: &Agent,
    host: &dyn Host,
    name: &str,
    activation: Option<&cairn_core::ChannelStatus>,
) -> ChannelStatus {
    let replica = core.replica();
    let directive = directive(replica, name);
    let desired = directive.map_or(0, |directive| directive.generation);
    let fault = activation
        .and_then(|activation| activation.rejected.as_ref())
        .filter(|rejected| rejected.generation >= desired)
        .map(|rejected| rejected.fault.clone());
    // A host-local fault is retried and is not a rejection.
    let rejected = fault.clone().filter(|fault| !is_host_fault(&fault.code));
    // Report a version whose reload failed only alongside a fault, so it cannot look like a success.
    let since = if rejected.is_some() { 0 } else { desired };
    let files = host.files(name);
    let (serving, files_fault) = match files.as_ref().map(|files| files.report(since)) {
        Some((serving, fault)) => (serving.cloned(), fault.cloned()),
        None => (host.serving(name), None),
    };
    let active_generation = serving.as_ref().map_or(0, |serving| serving.generation);
    // During a rollout this is the baseline, until a step includes this node.
    let target = directive.map(|directive| core.desired_version(directive));
    let progress = match activation.map(|activation| activation.pointers) {
        _ if desired == 0 => Progress::None,
        _ if rejected.is_some() => Progress::Rejected,
        _ if active_generation >= desired => Progress::Active,
        Some(reached) if reached.staged >= desired => Progress::Staged,
        Some(reached) if reached.stored >= desired => Progress::Stored,
        Some(reached) if reached.verified >= desired => Progress::Verified,
        Some(reached) if reached.fetched >= desired => Progress::Fetched,
        _ => Progress::Heard,
    };
    let fetch_error = || {
        let reason =
            replica.bundle(&target?.digest)?.rejected.filter(|_| progress < Progress::Stored)?;
        Some(Rejection { code: FETCH_CODE.to_owned(), reason })
    };
    let fault = rejected.or(more_serious(files_fault, host.fault(name, desired))).or(fault);
    // A newer directive does not hide that games lack the live version's files.
    let unwritten = || host.fault(name, active_generation).filter(|fault| fault.code == DISK_CODE);
    let fault = fault.or_else(unwritten);
    let kept = activation.into_iter().flat_map(|activation| &activation.kept);
    ChannelStatus {
        channel: name.to_owned(),
        generation: desired,
        desired: target.map(|target| target.version.clone()),
        desired_digest: target.map(|target| target.digest),
        progress,
        rejected: fault
            .map(|fault| Rejection { code: fault.code, reason: fault.detail })
            .or_else(fetch_error),
        active_generation,
        active_digest: serving.as_ref().map(|serving| serving.digest),
        active: serving.map(|serving| serving.version),
        staged: kept.map(|kept| kept.version.clone()).collect(),
        staleness_ms: 0,
        actor: directive.map(|directive| directive.actor.clone()),
        reason: directive.map(|directive| directive.reason.clone()),
        frozen: directive.is_some_and(|directive| directive.freeze),
        drift: host.drift(name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn postponed_reload_does_not_hide_unwritten_files() {
        let fault = |code: &str| Some(StageFault { code: code.to_owned(), detail: String::new() });
        let chosen = |files, host| more_serious(fault(files), host).unwrap().code;
        assert_eq!(chosen(RELOAD_PENDING_CODE, fault(DISK_CODE)), DISK_CODE);
        assert_eq!(chosen(RELOAD_PENDING_CODE, None), RELOAD_PENDING_CODE);
        assert_eq!(chosen("reload.timeout", fault(DISK_CODE)), "reload.timeout");
    }
}
