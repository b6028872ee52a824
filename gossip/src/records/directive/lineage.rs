//! A channel's rollback history (its *line*): the earlier versions to which it can roll back.
//!
//! [`Directive::prior`] cannot serve as the line: it includes rolled-back versions and has only eight
//! entries. It determines retention, on which all releases must agree, so it cannot change.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::records::directive::{Directive, Quarantined};
use crate::records::head::BundleRef;

/// Maximum rollback history. It exceeds Helm's revision history and the controllers' version retention.
pub const LINE_MAX: usize = 24;

/// The optional extension fields about the channel's versions. A leader's directive inherits them from
/// its plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lineage {
    /// The rollback candidates. `None` means [`Directive::prior`] without the quarantined versions.
    pub line: Option<Vec<BundleRef>>,
    /// `cairn rollback` wrote this directive, to return to an earlier version.
    pub is_operator_rollback: bool,
    /// The rollback that set the version which this directive keeps. Release 0.11 lists every rollback that is in
    /// effect and has no receipt, latest first.
    pub rollbacks: Vec<RollbackNote>,
    /// The source revision of a released version, from which its content can be published again if it is lost.
    pub revision: Option<String>,
    /// The version that the leader has rolled back without a quarantine. Agents before 0.8 refuse such a rollback,
    /// so this is encoded as the first entry of the quarantine list, with a field that they skip.
    pub spared: Option<Box<Quarantined>>,
    /// See [`Directive::strict_versions`].
    pub strict: Vec<String>,
}

/// The author of a rollback, which outlasts its directive in the chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RollbackNote {
    pub directive: Digest,
    /// The public key that ran `cairn rollback`. Zero for a rollback by the leader or a bridge.
    pub key: Digest,
    pub actor: String,
    pub reason: String,
}

impl Directive {
    /// Returns the quarantine list as it is encoded: see [`Lineage::spared`].
    pub(super) fn encoded_quarantine(&self) -> Vec<Quarantined> {
        self.lineage.spared.as_deref().into_iter().chain(&self.quarantined).cloned().collect()
    }

    /// Returns the numbers of the channel's versions on which agents refuse an evaluation that omits an input, latest
    /// first. A writer of release 0.11 drops the list, so agents then tolerate omissions, as that release does.
    pub fn strict_versions(&self) -> Vec<String> {
        let plan = self.plan.as_ref().and_then(|plan| Directive::decode(&plan.body).ok());
        plan.map_or_else(|| self.lineage.strict.clone(), |plan| plan.lineage.strict)
    }

    /// Returns the rollback candidates that precede the target, latest first.
    pub fn line(&self) -> Vec<BundleRef> {
        let plan = self.plan.as_ref().and_then(|plan| Directive::decode(&plan.body).ok());
        let source = plan.as_ref().filter(|plan| plan.format > 1).unwrap_or(self);
        let mut line = source.lineage.line.clone().unwrap_or_else(|| {
            let is_good = |version: &&BundleRef| {
                source.quarantined.iter().all(|one| one.version.digest != version.digest)
            };
            source.prior.iter().filter(is_good).cloned().collect()
        });
        line.retain(|version| version.digest != self.target.digest);
        line
    }
}
