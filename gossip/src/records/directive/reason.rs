//! The parts of a directive's reason that programs read. Directives store this text and every release compares it, so
//! it is a format: nothing else may parse a reason, and no byte may change.

use std::fmt;

use super::rollout::CONTROLLER;

/// The text after the version in a bridge's reason for withdrawing a rollout.
pub const WITHDRAWN: &str = "is no longer requested";
const ASKED: &str = "is asked for";
const UNDONE_FIRST: &str = "is asked for again, so the last release is undone first";
/// The leader's remark on a step in which no match ended.
pub const NO_MATCH_PLAYED: &str = "no match was played";

const UID_CHARS: usize = 8;

/// A bridge's reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reason<'a> {
    pub cause: Cause<'a>,
    pub origin: Origin,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause<'a> {
    /// A spec without an override names this version.
    Asked(&'a str),
    /// Such a spec rolls back the last release before it releases this version.
    UndoneFirst(&'a str),
    /// No object requests the rollout of this version any more.
    Withdrawn(&'a str),
    /// The text of `spec.override`.
    Text(&'a str),
}

/// One generation of a `RulesetRelease`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub namespace: String,
    /// The object's name, which is also that of its Helm release.
    pub name: String,
    /// The object's `metadata.generation`.
    pub generation: i64,
    /// A prefix of `metadata.uid`.
    pub uid: String,
}

impl<'a> Reason<'a> {
    /// Returns `None` unless the text ends with an [`Origin`]. The preceding free text may resemble another one.
    pub fn decode(reason: &'a str) -> Option<Reason<'a>> {
        let (text, tag) = reason.strip_suffix(']')?.rsplit_once('[')?;
        let (namespace, rest) = tag.split_once('/')?;
        let (name, rest) = rest.split_once(' ')?;
        let (generation, uid) = rest.split_once(" of ")?;
        let origin = Origin::new(namespace, name, generation.parse().ok()?, uid);
        Some(Reason { cause: Cause::decode(text.strip_suffix(' ').unwrap_or(text)), origin })
    }
}

impl<'a> Cause<'a> {
    pub(super) fn decode(text: &'a str) -> Cause<'a> {
        match text.split_once(' ') {
            Some((version, ASKED)) => Cause::Asked(version),
            Some((version, UNDONE_FIRST)) => Cause::UndoneFirst(version),
            Some((version, rest)) if rest.starts_with(WITHDRAWN) => Cause::Withdrawn(version),
            _ => Cause::Text(text),
        }
    }

    /// Returns `spec.version`, if the spec had no override.
    pub fn named(self) -> Option<&'a str> {
        match self {
            Cause::Asked(version) | Cause::UndoneFirst(version) => Some(version),
            Cause::Withdrawn(_) | Cause::Text(_) => None,
        }
    }
}

impl Origin {
    pub fn new(namespace: &str, name: &str, generation: i64, uid: &str) -> Origin {
        let uid = uid.chars().take(UID_CHARS).collect();
        Origin { namespace: namespace.to_owned(), name: name.to_owned(), generation, uid }
    }

    /// Returns the object that a reason names.
    pub fn of(reason: &str) -> Option<Origin> {
        Reason::decode(reason).map(|reason| reason.origin)
    }
}

impl fmt::Display for Reason<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.cause {
            Cause::Asked(version) => write!(f, "{version} {ASKED}"),
            Cause::UndoneFirst(version) => write!(f, "{version} {UNDONE_FIRST}"),
            Cause::Withdrawn(version) => write!(f, "{version} {WITHDRAWN}"),
            Cause::Text(text) => f.write_str(text),
        }?;
        let Origin { namespace, name, generation, uid } = &self.origin;
        write!(f, " [{namespace}/{name} {generation} of {uid}]")
    }
}

/// Returns whether a directive with this writer and reason passed a step with the remark [`NO_MATCH_PLAYED`].
pub fn lacks_matches(writer: &str, reason: &str) -> bool {
    writer == CONTROLLER && reason.split("; ").any(|part| part == NO_MATCH_PLAYED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_text_is_unchanged() {
        for (cause, text) in [
            (Cause::Asked("1.4.2"), "1.4.2 is asked for"),
            (
                Cause::UndoneFirst("1.4.2"),
                "1.4.2 is asked for again, so the last release is undone first",
            ),
            (Cause::Withdrawn("1.4.2"), "1.4.2 is no longer requested"),
            (Cause::Text("see [a/b 1 of c]"), "see [a/b 1 of c]"),
            (Cause::Text("it is asked for by ana"), "it is asked for by ana"),
        ] {
            let reason = Reason { cause, origin: Origin::new("games", "rules", 7, "0123456789") };
            let stored = format!("{text} [games/rules 7 of 01234567]");
            assert_eq!(reason.to_string(), stored);
            assert_eq!(Reason::decode(&stored), Some(reason));
            assert_eq!(Reason::decode(&format!("{stored} was wrong")), None);
        }
        assert!(lacks_matches(CONTROLLER, "2 of 2 nodes are active; no match was played"));
    }
}
