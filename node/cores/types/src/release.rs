//! The releases of Cairn itself. Each works beside the previous one, and no other.

use std::fmt;

/// What to do about a part of the fleet that [is too old](Release::is_too_old).
pub const UPGRADE_HINT: &str = "upgrade it through 0.11; Cairn 0.12 works beside no older release";

/// A release without its patch number, which never affects compatibility.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Release {
    pub major: u16,
    pub minor: u16,
}

impl Release {
    pub const CURRENT: Release = Release { major: 0, minor: 12 };
    pub const PREVIOUS: Release = Release { major: 0, minor: 11 };

    /// Parses a number such as `0.11.0` or `0.11`.
    pub fn parse(number: &str) -> Option<Release> {
        let mut parts = number.split('.').map(|part| part.parse().ok());
        Some(Release { major: parts.next()??, minor: parts.next()?? })
    }

    /// Returns whether this release precedes the previous one.
    pub fn is_too_old(self) -> bool {
        self < Release::PREVIOUS
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.major, self.minor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_constants_follow_the_workspace_version() {
        assert_eq!(Release::parse(env!("CARGO_PKG_VERSION")), Some(Release::CURRENT));
        let (previous, current) = (Release::PREVIOUS, Release::CURRENT);
        assert!(previous < current);
        assert!(UPGRADE_HINT.contains(&format!("through {previous}; Cairn {current} ")));
    }

    #[test]
    fn releases_compare_as_numbers() {
        let is_too_old = |number| Release::parse(number).map(Release::is_too_old);
        for number in ["0.1.0", "0.9.0", "0.10.7"] {
            assert_eq!(is_too_old(number), Some(true), "{number}");
        }
        for number in ["0.11", "0.11.3", "0.12.0", "0.100.0", "1.0.0"] {
            assert_eq!(is_too_old(number), Some(false), "{number}");
        }
        for text in ["", "0", "unknown", "v0.9.0", "0.x"] {
            assert_eq!(is_too_old(text), None, "{text}");
        }
    }
}
