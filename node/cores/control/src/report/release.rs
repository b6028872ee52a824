//! The release of Cairn that a node runs.
//!
//! A report states it in its `level`, which costs no further bytes. Up to 0.11 that field counted features, and
//! reached 9. Those releases take any higher value for a peer that has all their features.

use cairn_types::release::Release;

use super::Report;

/// The level of this release, which is its minor number.
pub(crate) const LEVEL: u8 = {
    assert!(Release::CURRENT.major == 0 && Release::CURRENT.minor <= u8::MAX as u16);
    Release::CURRENT.minor as u8
};
/// The level of release 0.11.
const LEVEL_0_11: u8 = 9;

impl Report {
    /// Returns the node's release, or `None` if it is older than 0.11, and so cannot be told from its report.
    pub(crate) fn release(&self) -> Option<Release> {
        let minor = match self.level {
            ..LEVEL_0_11 => return None,
            LEVEL_0_11 => 11,
            stated => stated.into(),
        };
        Some(Release { major: 0, minor })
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
    fn the_level_states_the_release_from_0_12_on() {
        for (level, expected) in
            [(13, Some("0.13")), (12, Some("0.12")), (9, Some("0.11")), (8, None), (0, None)]
        {
            let report = Report { level, ..Report::default() };
            assert_eq!(report.release().map(|one| one.to_string()).as_deref(), expected);
            assert_eq!(report.is_too_old(), expected.is_none());
        }
        assert_eq!(Report { level: LEVEL, ..Report::default() }.release(), Some(Release::CURRENT));
    }
}
