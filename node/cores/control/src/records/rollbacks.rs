//! The rollbacks that a channel's record remembers.
//!
//! The chain has only a few directives, so each one that keeps the version carries the last rollback forward.

use cairn_gossip::directive::{Kind, ROLLBACK, RollbackNote};
use cairn_gossip::{ChannelRecord, Directive};
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Rollback, Step};

/// Maximum number of carried rollbacks that are read from a directive. Release 0.11 writes as many.
const CARRIED_MAX: usize = 4;

/// Returns [`Channel::rollbacks`], without [receipts](super::receipt).
pub(crate) fn list(record: Option<&ChannelRecord>) -> Vec<Rollback> {
    let chain = record.into_iter().flat_map(|record| &record.chain);
    let chain: Vec<_> =
        chain.filter_map(|signed| Some((signed, Directive::decode(&signed.body).ok()?))).collect();
    let Some((_, newest)) = chain.first() else { return Vec::new() };
    let mut rollbacks: Vec<Rollback> = Vec::new();
    for (signed, directive) in &chain {
        let plan = directive.plan.as_deref();
        let planned = plan.and_then(|plan| Directive::decode(&plan.body).ok());
        let (signed, change) = plan.zip(planned.as_ref()).unwrap_or((signed, directive));
        let is_further_back =
            change.line().contains(&newest.target) && !newest.line().contains(&change.target);
        let own = change.lineage.is_operator_rollback.then(|| RollbackNote {
            directive: signed.digest(),
            key: Digest(signed.key),
            actor: change.actor.clone(),
            reason: change.reason.clone(),
        });
        let carried = change.lineage.rollbacks.iter().take(CARRIED_MAX).cloned();
        for RollbackNote { directive, key, actor, reason } in own.into_iter().chain(carried) {
            if rollbacks.iter().any(|known| known.directive == directive) {
                continue;
            }
            rollbacks.push(Rollback {
                directive,
                key,
                actor,
                reason,
                in_effect: newest.target == change.target || is_further_back,
                reported: false,
                receipt_order: 0,
            });
        }
    }
    rollbacks
}

/// Returns the rollback that set the channel's version, whoever made it. `None` if a release set the version.
pub(crate) fn last(current: &Channel) -> Option<RollbackNote> {
    let in_effect = current.rollbacks.iter().filter(|one| one.in_effect);
    // A break-glass rollback that the leader reapplies may meet a concurrent release of its target.
    let executes_rollback =
        |step: &Step| in_effect.clone().any(|one| step.plan == Some(one.directive));
    let change = current
        .chain
        .iter()
        .find(|step| step.kind != Some(Kind::Continuation) || executes_rollback(step));
    let mut listed =
        in_effect.cloned().map(|Rollback { directive, key, actor, reason, .. }| RollbackNote {
            directive,
            key,
            actor,
            reason,
        });
    match change {
        // The first directive of a chain looks like a release even if it keeps the version.
        Some(step) if step.kind == Some(Kind::Release) && current.chain.last() != Some(step) => {
            None
        }
        // The leader's own rollbacks and a bridge's are not listed until a later directive carries them.
        Some(step) if step.kind.is_some_and(Kind::is_rollback) && step.writer != ROLLBACK => {
            listed.find(|one| one.actor == step.actor && one.reason == step.reason).or_else(|| {
                Some(RollbackNote {
                    directive: step.directive,
                    key: Digest([0; 32]),
                    actor: step.author().to_owned(),
                    reason: step.reason.clone(),
                })
            })
        }
        _ => listed.next(),
    }
}
