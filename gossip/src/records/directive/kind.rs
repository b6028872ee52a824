//! The kind of a change. Hooks, webhooks, the history, commands and the bridge all take it from here.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use super::rollout::CONTROLLER;
use super::{Cause, ChannelRecord, Directive};

/// The [`Directive::writer`] of `cairn rollback`.
pub const ROLLBACK: &str = "cli rollback";
/// The writer of a bridge.
pub const BRIDGE: &str = "kubernetes";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Another version extends the channel's line. It may have been live before.
    Release,
    /// An operator or a bridge returns to an earlier version of the line, and drops the later ones.
    Rollback,
    /// The leader or a bridge returns a rollout to its baseline, without a request.
    AutomaticRollback,
    /// The version stays, as in a step, a pause or a freeze. Also stands for a value from a newer agent.
    #[serde(other)]
    Continuation,
}

/// The place of a change's target in the channel's line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Current,
    /// An earlier version of the line, or the baseline of the running rollout.
    Earlier,
    Other,
}

/// The intent of a change's writer. Together with the [`Target`], it determines the [`Kind`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Intent {
    /// Releases the target, even if it is an earlier version.
    Release,
    /// Returns to the target if it is an earlier version, and otherwise releases it.
    Return,
    /// A bridge ends a rollout that nothing requests any more.
    Withdraw,
    /// The leader executes a plan, which lets it change the version only to the baseline.
    ExecutePlan,
}

impl Intent {
    /// Returns the intent of a change that `writer` makes on request.
    pub fn of(writer: &str) -> Intent {
        match writer {
            CONTROLLER => Intent::ExecutePlan,
            ROLLBACK | BRIDGE => Intent::Return,
            _ => Intent::Release,
        }
    }

    /// Decodes the intent of a recorded change. Every format marks a withdrawal only in the reason.
    pub fn decode(writer: &str, reason: &str) -> Intent {
        let is_marked = matches!(Cause::decode(reason), Cause::Withdrawn(_));
        if writer == BRIDGE && is_marked { Intent::Withdraw } else { Intent::of(writer) }
    }
}

impl Kind {
    /// Decides the kind of a change, whether it is recorded or only proposed.
    pub fn new(target: Target, intent: Intent) -> Kind {
        match (target, intent) {
            (Target::Current, _) => Kind::Continuation,
            (_, Intent::ExecutePlan) | (Target::Earlier, Intent::Withdraw) => {
                Kind::AutomaticRollback
            }
            (Target::Earlier, Intent::Return) => Kind::Rollback,
            (Target::Other, _) | (_, Intent::Release) => Kind::Release,
        }
    }

    /// Decides the kind of a change from its recorded writer and reason.
    pub fn decide(target: Target, writer: &str, reason: &str) -> Kind {
        Kind::new(target, Intent::decode(writer, reason))
    }

    /// Returns the kind of a recorded directive, unless that depends on a predecessor that is not known.
    pub fn of(directive: &Directive, predecessor: Option<&Directive>) -> Option<Kind> {
        let plan = directive.plan.as_ref().and_then(|plan| Directive::decode(&plan.body).ok());
        let digest = directive.target.digest;
        let target = match predecessor.or(plan.as_ref()) {
            Some(before) if before.target.digest == digest => Target::Current,
            Some(before) => {
                let baseline = before.rollout.iter().map(|rollout| rollout.baseline.clone());
                let is_earlier = baseline.chain(before.line()).any(|one| one.digest == digest);
                // Format 1 lists no earlier versions.
                if is_earlier || before.format == 1 { Target::Earlier } else { Target::Other }
            }
            None if directive.deleted => Target::Current,
            None if directive.writer == ROLLBACK => Target::Earlier,
            None if directive.previous.is_none() => Target::Other,
            None => return None,
        };
        Some(Kind::decide(target, &directive.writer, &directive.reason))
    }

    pub fn is_rollback(self) -> bool {
        matches!(self, Kind::Rollback | Kind::AutomaticRollback)
    }
}

impl ChannelRecord {
    /// Returns the kind of the change that last made `version` the target. Any version that no rollback in
    /// this record names counts as released.
    pub fn kind_of(&self, version: Digest) -> Kind {
        let decoded = self.chain.iter().map_while(|signed| Directive::decode(&signed.body).ok());
        let chain: Vec<Directive> = decoded.collect();
        let named = chain.iter().enumerate().filter(|(_, one)| one.target.digest == version);
        let mut kinds = named.filter_map(|(index, one)| match chain.get(index + 1) {
            // The leader's steps may have pushed their plan out of the record.
            None if Kind::of(one, None) == Some(Kind::Continuation) => {
                Kind::of(&Directive::decode(&one.plan.as_ref()?.body).ok()?, None)
            }
            before => Kind::of(one, before),
        });
        kinds.find(|kind| *kind != Kind::Continuation).unwrap_or(Kind::Release)
    }
}
