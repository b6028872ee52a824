//! The part of a key list that requires a second person for releases.

use std::collections::BTreeMap;

use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

use super::TrustError;
use crate::key::KeyId;

/// Precedes the section, which follows the fields that releases before 0.6 read.
const TAG: u8 = 0x7e;

/// The holders of keys, and the channels on which a version's publisher may not release it. Its size is limited
/// by [`super::KEY_LIST_BYTES_MAX`].
///
/// Releases before 0.6 refuse to change a list that has either. They cannot enforce a rule, so in a list with
/// one they read no listed key as having the operator or bridge role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Approvals {
    /// The person who holds each listed or revoked key, where that is recorded.
    pub holders: BTreeMap<KeyId, String>,
    /// The exempt bridge keys, for each `<ruleset>/<name>` or `<ruleset>/*` that requires a second person.
    pub rules: BTreeMap<String, Vec<KeyId>>,
}

impl Approvals {
    /// Returns the exempt bridges if a channel requires a second person. Its own rule replaces its rule set's.
    #[must_use]
    pub fn rule(&self, channel: &str) -> Option<&[KeyId]> {
        let ruleset = channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset);
        let rule = self.rules.get(channel).or_else(|| self.rules.get(&format!("{ruleset}/*")));
        rule.map(Vec::as_slice)
    }

    /// An empty section takes no bytes, so that older releases can still change the list.
    pub(super) fn encode(&self) -> Vec<u8> {
        match *self == Approvals::default() {
            true => Vec::new(),
            false => postcard::to_vec(&(TAG, self)).unwrap_or_default(),
        }
    }

    /// Reads the section if `bytes` begin with it, and returns the remaining bytes.
    pub(super) fn take(bytes: &[u8]) -> Result<(Approvals, &[u8]), TrustError> {
        match bytes {
            [TAG, rest @ ..] => decode::take_from_bytes(rest).map_err(TrustError::malformed),
            _ => Ok((Approvals::default(), bytes)),
        }
    }
}
