//! The zones that a channel's games have named since the agent started.

use std::collections::BTreeSet;

use arc_swap::ArcSwap;
use cairn_types::traffic::ANY_ZONE;

/// Beyond this many zones, [`ANY_ZONE`] stands for all of them.
const ZONES_MAX: usize = 32;

#[derive(Default)]
pub(super) struct Zones(ArcSwap<BTreeSet<String>>);

impl Zones {
    /// Takes no lock, and allocates only for a new zone.
    pub(super) fn note(&self, zone: &str) {
        let known = self.0.load();
        if !known.contains(zone) && !known.contains(ANY_ZONE) {
            self.0.rcu(|known| match known.len() {
                ..ZONES_MAX => known.iter().cloned().chain([zone.to_owned()]).collect(),
                _ => BTreeSet::from([ANY_ZONE.to_owned()]),
            });
        }
    }

    pub(super) fn names(&self) -> BTreeSet<String> {
        BTreeSet::clone(&self.0.load())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn too_many_zones_become_a_wildcard() {
        let zones = Zones::default();
        (0..2 * ZONES_MAX).for_each(|number| zones.note(&(number / 2).to_string()));
        assert_eq!(zones.names().len(), ZONES_MAX);
        ["a", "b"].into_iter().for_each(|name| zones.note(name));
        assert_eq!(zones.names(), [ANY_ZONE.to_owned()].into());
    }
}
