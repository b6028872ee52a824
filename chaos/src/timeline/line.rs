//! A model of a channel's line. It replays the writes, and ignores the line that their directives state.

use cairn_control::command::{BRIDGE, ROLLBACK};
use cairn_gossip::Directive;
use cairn_merkle::Digest;

/// The versions that a whole channel has had and that no rollback has abandoned, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Line(Vec<Digest>);

impl Line {
    /// The line after a directive.
    #[must_use]
    pub fn then(mut self, directive: &Directive) -> Line {
        let target = directive.target.digest;
        if let Some(place) = self.0.iter().position(|version| *version == target) {
            if [ROLLBACK, BRIDGE].contains(&directive.writer.as_str()) {
                self.0.truncate(place);
            } else {
                self.0.remove(place);
            }
        }
        self.0.extend(directive.rollout.is_none().then_some(target));
        self
    }

    /// Whether a version is on the line. A canary's version is not.
    #[must_use]
    pub fn contains(&self, version: &Digest) -> bool {
        self.0.contains(version)
    }

    /// The versions that a rollback to `target` abandons.
    pub fn after(&self, target: Digest) -> impl Iterator<Item = &Digest> {
        self.0.iter().skip_while(move |version| **version != target).skip(1)
    }
}
