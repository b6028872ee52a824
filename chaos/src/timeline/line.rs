//! A reference model of a channel's line (its rollback history). It replays the writes, and ignores the line
//! recorded in their directives.

use cairn_control::command::{BRIDGE, ROLLBACK};
use cairn_gossip::Directive;
use cairn_merkle::Digest;

/// The versions that were fully deployed on a channel and not rolled back, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Line(Vec<Digest>);

impl Line {
    /// Returns the line after a directive.
    #[must_use]
    pub fn then(mut self, directive: &Directive) -> Line {
        let target = directive.target.digest;
        if let Some(index) = self.0.iter().position(|version| *version == target) {
            if [ROLLBACK, BRIDGE].contains(&directive.writer.as_str()) {
                self.0.truncate(index);
            } else {
                self.0.remove(index);
            }
        }
        self.0.extend(directive.rollout.is_none().then_some(target));
        self
    }

    /// Whether a version is in the rollback history. A canary's version is not.
    #[must_use]
    pub fn contains(&self, version: &Digest) -> bool {
        self.0.contains(version)
    }

    pub fn all(&self) -> impl DoubleEndedIterator<Item = &Digest> {
        self.0.iter()
    }

    /// Returns the versions that a rollback to `target` abandons.
    pub fn after(&self, target: Digest) -> impl Iterator<Item = &Digest> {
        self.0.iter().skip_while(move |version| **version != target).skip(1)
    }
}
