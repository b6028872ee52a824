//! Keeps live decisions valid when their signer is revoked.
//!
//! A key list names the records of a revoked key that stay valid. `cairn keys revoke` [selects](InUse::signed_by)
//! them, and the agent that receives the list refuses it if a decision would [lapse](InUse::lapses). Other nodes
//! take the list as it is, so a thief who keeps signing cannot hold it up.

use std::collections::BTreeSet;
use std::fmt;

use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use cairn_types::kills::KillStatus;
use cairn_types::signers::SignedBy;

use super::key_list::Grants;

/// The records in use, as one agent reports them.
#[derive(Clone, Debug, Default)]
pub struct InUse {
    /// Every channel, deleted ones included.
    pub channels: Vec<Channel>,
    pub kills: Vec<KillStatus>,
}

/// A decision that a key list would invalidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lapse {
    pub channel: String,
    /// The disabled rule; `None` for the channel's directives.
    pub rule: Option<String>,
    /// The id of the signer's key.
    pub key: String,
    /// The records that the list must keep.
    pub digests: Vec<Digest>,
}

impl fmt::Display for Lapse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.rule {
            Some(rule) => write!(f, "the kill switch of `{rule}` on {}", self.channel),
            None => write!(f, "the release on {}", self.channel),
        }
    }
}

impl InUse {
    /// Returns each record's digest, with the signers of its channel or kill switch.
    fn records(&self) -> impl Iterator<Item = (Digest, &SignedBy)> {
        let channels = self.channels.iter().flat_map(|channel| {
            let versions = channel.versions.iter().map(|version| version.digest);
            channel.signed_records().chain(versions).map(|digest| (digest, &channel.signed_by))
        });
        let kills = self
            .kills
            .iter()
            .flat_map(|kill| kill.signed.iter().map(|digest| (*digest, &kill.signed_by)));
        channels.chain(kills)
    }

    /// Returns the digests of all directives, plans, policies, versions, kills and unkills.
    pub fn digests(&self) -> BTreeSet<Digest> {
        self.records().map(|(digest, _)| digest).collect()
    }

    /// Returns the digests that a public key has signed, and those of unknown signers. A key list has room for
    /// less than a thousand.
    pub fn signed_by(&self, key: [u8; 32]) -> BTreeSet<Digest> {
        let is_own = |(digest, signers): &(Digest, &SignedBy)| {
            signers.get(&Digest(key)).is_some_and(|own| own.contains(digest))
                || !signers.values().any(|digests| digests.contains(digest))
        };
        self.records().filter(is_own).map(|(digest, _)| digest).collect()
    }

    /// Returns the kills and directives that `current` accepts and `next` does not. `id_of` maps a public key to
    /// its id in those lists.
    ///
    /// Controllers sign their own steps again, and a revoked publisher's versions stay live, so neither lapses.
    pub fn lapses(
        &self,
        current: &Grants,
        next: &Grants,
        id_of: impl Fn(&[u8; 32]) -> Option<String>,
    ) -> Vec<Lapse> {
        let kills = self.kills.iter().filter(|kill| kill.off);
        let kills =
            kills.map(|one| (&one.channel, Some(&one.rule), &one.signed_by, one.signed.clone()));
        let channels = self.channels.iter().map(|one| {
            let steps = one.chain.iter();
            let decisions =
                steps.flat_map(|step| [step.plan.or(Some(step.directive)), step.policy]);
            (&one.channel, None, &one.signed_by, decisions.flatten().collect::<Vec<_>>())
        });
        let mut lapses = Vec::new();
        for (channel, rule, signers, decisions) in kills.chain(channels) {
            for (public, signed) in signers {
                let Some(key) = id_of(&public.0) else { continue };
                let is_lost = |digest: &&Digest| {
                    decisions.contains(digest)
                        && current.accepts(&key, digest)
                        && !next.accepts(&key, digest)
                };
                let digests: Vec<Digest> = signed.iter().filter(is_lost).copied().collect();
                if !digests.is_empty() {
                    lapses.push(Lapse {
                        channel: channel.clone(),
                        rule: rule.cloned(),
                        key,
                        digests,
                    });
                }
            }
        }
        lapses
    }
}
