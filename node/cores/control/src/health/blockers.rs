//! The conditions that block a rollout or a rollback, each with its remedy.

use crate::archive::identity;
use crate::fleet::supply::Supply;
use cairn_bundle::value::instant_text;
use cairn_gossip::{BundleRef, Replica};
use cairn_types::text::name_list;

use cairn_types::blocker::{Blocker, BlockerKind};
use cairn_types::status::NO_ANSWER_YET;

use crate::fleet::election::Election;
use crate::host::Certificate;
use crate::rollout::Rollouts;

const BREAK_GLASS: &str =
    "`cairn rollback --channel CHANNEL --break-glass --reason TEXT` still works";

fn blocker(kind: BlockerKind, cause: String, fix: impl Into<String>) -> Blocker {
    Blocker { kind, channel: None, cause, fix: fix.into(), version: None }
}

fn on_channel(channel: &str, kind: BlockerKind, cause: &str, fix: &str) -> Blocker {
    Blocker {
        channel: Some(channel.to_owned()),
        ..blocker(kind, format!("{channel}: {cause}"), fix)
    }
}

/// Returns the blockers of the coordinator and the leader. `is_losing_key`: every agent with a
/// `controller.key` is unresponsive.
pub(crate) fn coordinator(
    election: &Election,
    is_losing_key: bool,
) -> impl Iterator<Item = Blocker> {
    let status = election.status();
    let foreign = election.foreign().map(|reason| {
        let cause = format!("this controller does not use its etcd prefix, which {reason}");
        blocker(BlockerKind::ForeignFleet, cause, identity::FIX)
    });
    let unreachable = status.detail.filter(|reason| reason != NO_ANSWER_YET && foreign.is_none()).map(|reason| {
        if election.has_no_controller() {
            let fix = format!("start a controller, or check --seed; live versions keep serving, and {BREAK_GLASS}");
            return blocker(BlockerKind::CoordinatorUnreachable, reason, fix);
        }
        if election.others_reach() {
            let cause =
                format!("this agent cannot reach the coordinator, though others do: {reason}");
            return blocker(
                BlockerKind::CoordinatorUnreachable,
                cause,
                "check its connection to etcd; use another agent meanwhile",
            );
        }
        let cause = format!("no agent reaches the coordinator: {reason}");
        blocker(
            BlockerKind::CoordinatorUnreachable,
            cause,
            format!("live versions keep serving, and {BREAK_GLASS}"),
        )
    });
    let read_only = election.read_only().map(|reason| {
        let cause = format!(
            "the coordinator rejects writes, so rollouts and automatic rollbacks fail: {reason}"
        );
        blocker(BlockerKind::CoordinatorReadOnly, cause, BREAK_GLASS)
    });
    let keyless = ((!status.moves_releases || is_losing_key) && !election.has_no_controller()).then(|| {
        if is_losing_key {
            let cause = "no controller with a valid controller.key answers, so staged rollouts neither advance nor roll back";
            let fix = format!("restart the controllers, or check the network; {BREAK_GLASS}");
            return blocker(BlockerKind::NoControllerKey, cause.to_owned(), fix);
        }
        let cause = "no live agent has a valid controller.key, so staged rollouts neither advance nor roll back";
        let fix = "put a key with the role `controller` into the controllers' trust directories as controller.key; they load it within seconds";
        blocker(BlockerKind::NoControllerKey, cause.to_owned(), fix)
    });
    [foreign, unreachable, read_only, keyless].into_iter().flatten()
}

/// Returns the blocker for a channel's revoked record or stalled rollout.
pub(crate) fn channel(replica: &Replica, rollouts: &Rollouts, channel: &str) -> Option<Blocker> {
    let directive = crate::host::channel::directive(replica, channel)?;
    if let Some(fault) = replica.revoked(channel) {
        let cause = format!("its record is no longer valid, so new nodes get no version: {fault}");
        let fix = "sign it again with a valid key: `cairn rollout VERSION` or `cairn rollback`";
        return Some(on_channel(channel, BlockerKind::RevokedRecord, &cause, fix));
    }
    let fix = "remove the cause, which `cairn rollout status` shows, and it continues; or end the wait with `cairn rollout promote` or `abort`";
    Some(on_channel(channel, BlockerKind::RolloutStalled, &rollouts.stall_reason(directive)?, fix))
}

/// Returns a blocker if no node supplies a channel's desired version or its rollback target.
pub(crate) fn content(replica: &Replica, supply: &Supply, channel: &str) -> Option<Blocker> {
    let directive = crate::host::channel::directive(replica, channel)?;
    let is_target = |version: &BundleRef| version.digest == directive.target.digest;
    let is_quarantined = |version: &BundleRef| {
        directive.quarantined.iter().any(|one| one.version.digest == version.digest)
    };
    let previous =
        directive.stable_versions().find(|version| !is_target(version) && !is_quarantined(version));
    let mut needed = std::iter::once(&directive.target).chain(previous);
    let missing = needed.find(|version| supply.is_missing(replica, &version.digest))?;
    let (version, role) = (
        &missing.version,
        if is_target(missing) { "the desired version" } else { "the rollback target" },
    );
    let cause =
        format!("{} {role}, is missing: no reachable node supplies it", content_of(version));
    let fix = format!(
        "publish it again from the same source: `cairn publish DIR --version {version}`, with any --revision that `cairn history` shows"
    );
    let blocker = on_channel(channel, BlockerKind::ContentMissing, &cause, &fix);
    Some(Blocker { version: Some(version.clone()), ..blocker })
}

fn content_of(version: &str) -> String {
    format!("the content of {version},")
}

/// Returns whether `blocker` prevents `version` from going live on `channel`.
pub fn blocks_version(blocker: &Blocker, channel: &str, version: &str) -> bool {
    let is_affected = match (&blocker.version, blocker.kind) {
        (Some(missing), _) => missing == version,
        (None, BlockerKind::ContentMissing) => blocker.cause.contains(&content_of(version)),
        (None, _) => true,
    };
    blocker.channel.as_deref() == Some(channel) && is_affected
}

/// Returns the blocker for nodes that ignore a record because they have used a higher generation.
pub(crate) fn generation_ahead(channel: &str, generation: u64, nodes: &[String]) -> Blocker {
    let cause = format!(
        "the valid record is at generation {generation}, below that of {}, probably after a key was revoked",
        name_list(nodes)
    );
    let fix = "`cairn rollout VERSION` writes a generation that all nodes follow";
    on_channel(channel, BlockerKind::GenerationAhead, &cause, fix)
}

/// Returns the blocker for a channel whose game hosts all belong to another fleet.
pub(crate) fn locked_out(channel: &str, hosts: &str) -> Blocker {
    let cause = format!(
        "all game hosts are locked out as another fleet, so no change reaches a game: {hosts}"
    );
    let fix = "if the controllers were rebuilt, stop them, delete their state directories and their etcd \
               prefix, and start them with --fleet and the hosts' fleet id; otherwise correct the hosts' --seed";
    on_channel(channel, BlockerKind::ForeignFleet, &cause, fix)
}

/// Returns a blocker if the certificate has expired or is about to.
pub(crate) fn certificate(certificate: Certificate, time_ms: u64) -> Option<Blocker> {
    certificate.is_expiring(time_ms).then(|| {
        let expiry = expiry_text(certificate.not_after, time_ms);
        let cause = format!(
            "this node's TLS certificate {expiry}; peers reject a node without a valid one"
        );
        blocker(
            BlockerKind::CertificateExpiring,
            cause,
            "renew the --tls-cert file; the agent reloads it within 30 s",
        )
    })
}

/// Returns `expires at TIME`, or `expired at TIME`.
pub(super) fn expiry_text(not_after: u64, time_ms: u64) -> String {
    let at = instant_text(i64::try_from(not_after.saturating_mul(1_000)).unwrap_or(i64::MAX));
    format!("{} at {at}", if not_after <= time_ms / 1_000 { "expired" } else { "expires" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_in_its_last_fifth_and_at_most_two_weeks_ahead() {
        const DAY: u64 = 24 * 3_600;
        let warns = |lifetime, at: u64| {
            certificate(Certificate { not_before: 0, not_after: lifetime }, at * 1_000).is_some()
        };
        assert!(!warns(DAY, DAY * 2 / 3) && warns(DAY, DAY * 9 / 10) && warns(DAY, 2 * DAY));
        assert!(!warns(365 * DAY, 350 * DAY) && warns(365 * DAY, 352 * DAY));
    }
}
