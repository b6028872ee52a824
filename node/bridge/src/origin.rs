//! The tag at the end of a directive's reason that names the `RulesetRelease` behind it.

use std::fmt;

const UID_CHARS: usize = 8;

/// One generation of an object. Directives store its text, and bridges of every release compare that.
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

impl Origin {
    pub fn new(namespace: &str, name: &str, generation: i64, uid: &str) -> Origin {
        let uid = uid.chars().take(UID_CHARS).collect();
        Origin { namespace: namespace.to_owned(), name: name.to_owned(), generation, uid }
    }

    /// Parses the tag at the end of a reason. The preceding free text may resemble another tag.
    pub fn of(reason: &str) -> Option<Origin> {
        let (_, tag) = reason.strip_suffix(']')?.rsplit_once('[')?;
        let (namespace, rest) = tag.split_once('/')?;
        let (name, rest) = rest.split_once(' ')?;
        let (generation, uid) = rest.split_once(" of ")?;
        Some(Origin::new(namespace, name, generation.parse().ok()?, uid))
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}/{} {} of {}]", self.namespace, self.name, self.generation, self.uid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_tag_of_a_reason_counts() {
        let origin = Origin::new("games", "rules", 7, "0123456789");
        assert_eq!(origin.to_string(), "[games/rules 7 of 01234567]");
        assert_eq!(Origin::of(&format!("{origin} was wrong")), None);
        assert_eq!(Origin::of(&format!("see [a/b 1 of c] {origin}")), Some(origin));
    }
}
