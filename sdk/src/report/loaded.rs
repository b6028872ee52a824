//! The part of a report that says what a reader has loaded, and why it cannot load more.

use cairn_merkle::Digest;

use super::{Count, Report};
use crate::{Kills, Scope, host};

/// Maximum size of [`Loaded::fault`], which names a path before the cause.
const FAULT_BYTES_MAX: usize = 512;

/// The state that the game has, or gets with its next tick. A change is reported at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    /// The digest of the version.
    pub version: Digest,
    /// The [digest](crate::Kills::digest) of the kill switches.
    pub kills: Digest,
    /// The zone and shard of the parameters.
    pub scope: Scope,
    /// The reason why the last attempt to load the live version or the kill switches failed.
    pub fault: Option<String>,
}

impl Loaded {
    pub(crate) fn new(
        version: Digest,
        kills: &Kills,
        scope: &Scope,
        fault: Option<&str>,
    ) -> Loaded {
        let fault = fault.map(|text| text[..text.floor_char_boundary(FAULT_BYTES_MAX)].to_owned());
        Loaded { version, kills: kills.digest(), scope: scope.clone(), fault }
    }

    /// The counts that state it in a frame.
    pub fn counts(&self) -> impl Iterator<Item = Count> {
        let stated = [
            (Count::LOADED, format!("{} {}", self.version, self.kills)),
            (Count::SCOPE, host::encode(&self.scope)),
        ];
        let fault = self.fault.clone().map(|fault| (Count::FAULT, fault));
        stated.into_iter().chain(fault).map(|(kind, name)| Count { kind, name, count: 1 })
    }
}

impl Report {
    /// The reader's state, if this frame states it. SDKs before 0.8 never do.
    #[must_use]
    pub fn loaded(&self) -> Option<Loaded> {
        let text = |kind| Some(&self.batch.counts.iter().rfind(|count| count.kind == kind)?.name);
        let (version, kills) = text(Count::LOADED)?.split_once(' ')?;
        Some(Loaded {
            version: version.parse().ok()?,
            kills: kills.parse().ok()?,
            scope: host::decode(text(Count::SCOPE)?),
            fault: text(Count::FAULT).cloned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_is_stable() {
        let scope = Scope::new(Some("eu"), None).unwrap();
        let loaded = Loaded {
            version: Digest([7; 32]),
            kills: Digest([9; 32]),
            scope,
            fault: Some("why".into()),
        };
        let golden = [
            (8, format!("{} {}", "07".repeat(32), "09".repeat(32))),
            (9, "zone eu\n".into()),
            (10, "why".into()),
        ];
        let mut report = Report::default();
        assert_eq!(report.loaded(), None);
        report.batch.counts = golden.map(|(kind, name)| Count { kind, name, count: 1 }).into();
        assert_eq!(Vec::from_iter(loaded.counts()), report.batch.counts);
        assert_eq!(report.loaded(), Some(loaded));
    }
}
