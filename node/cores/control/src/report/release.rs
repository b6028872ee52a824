//! The release of Cairn that a node runs.

use cairn_types::release::Release;

use super::Report;

/// The number by which 0.11 recognizes a peer that has all its features. Older releases report a lower one.
pub(crate) const LEVEL: u8 = 9;

impl Report {
    /// Returns the node's release, or `None` if it is older than 0.11, and so cannot be told from its report.
    pub(crate) fn release(&self) -> Option<Release> {
        Release::parse(&self.release).or((self.level >= LEVEL).then_some(Release::V0_11))
    }

    /// Returns whether the node runs a release before the previous one.
    pub(crate) fn is_too_old(&self) -> bool {
        self.release().is_none_or(Release::is_too_old)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_states_no_release_is_judged_by_its_level() {
        for (release, level, expected) in
            [("0.12.3", 9, Some("0.12")), ("", 9, Some("0.11")), ("", 8, None), ("", 0, None)]
        {
            let report = Report { release: release.into(), level, ..Report::default() };
            assert_eq!(report.release().map(|one| one.to_string()).as_deref(), expected);
            assert_eq!(report.is_too_old(), expected.is_none());
        }
    }
}
