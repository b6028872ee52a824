//! A player's pity counters (misses), converted between names in the API and slots in the sandbox.

use std::collections::{BTreeMap, BTreeSet};

use cairn_bundle::loot::Tables as _;
use cairn_sdk::Pity;
use cairn_types::evaluate::PityMap;
use cairn_types::suggest;

use super::Live;
use super::error::{EvalError, Hints};

/// Maximum number of unknown counters listed in a response.
const UNKNOWN_LISTED_MAX: usize = 16;

/// A supplied counter that this version does not define: a typo, or state from a newer version that was
/// rolled back. It has no effect and is returned unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnknownPity {
    pub table: String,
    pub entry: String,
    /// The most similar known name, or a list of the known names.
    pub hint: String,
}

impl Live {
    /// Loads the caller's counters (omitted ones are 0), and lists the first few unknown ones.
    pub(super) fn load_pity(
        &self,
        hints: &Hints,
        supplied: &PityMap,
    ) -> Result<(Pity, Vec<UnknownPity>), EvalError> {
        let version = self.loaded.version();
        let mut pity = Pity::new(version);
        if supplied.is_empty() {
            return Ok((pity, Vec::new()));
        }
        let counts = supplied.iter().flat_map(|(table, entries)| {
            entries.iter().map(move |(entry, misses)| (table.as_str(), entry.as_str(), *misses))
        });
        let unknown = pity.restore(version, counts).map_err(|error| match &error {
            cairn_sdk::Error::Pity(cause) => EvalError::from_pity(cause),
            other => EvalError::from_sdk(other),
        })?;
        if unknown.is_empty() {
            return Ok((pity, Vec::new()));
        }
        let known = std::cell::LazyCell::new(|| self.pity_entries());
        let listed = unknown.into_iter().take(UNKNOWN_LISTED_MAX);
        let listed = listed.map(|(table, entry, _)| UnknownPity {
            table: table.to_owned(),
            entry: entry.to_owned(),
            hint: hints.suggest(|| match known.get(table) {
                Some(entries) => suggest::hint(entry, entries.iter().copied()),
                None => suggest::hint(table, known.keys().copied()),
            }),
        });
        Ok((pity, listed.collect()))
    }

    /// Returns the entries that have a pity counter, by table.
    fn pity_entries(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let image = self.image();
        let mut known = BTreeMap::<&str, BTreeSet<&str>>::new();
        for (table, entry) in (0..image.pity_count()).filter_map(|slot| image.pity_name(slot)) {
            known.entry(table).or_default().insert(entry);
        }
        known
    }

    /// Returns the counters for the caller to store: all supplied counters, and all other nonzero counters.
    /// The caller may therefore either replace or merge its state.
    pub(super) fn export_pity(&self, pity: &Pity, supplied: &PityMap) -> PityMap {
        let mut updated = supplied.clone();
        // Most counts are 0, and reading their names is the main cost.
        let counts = (0..).zip(pity.counts());
        for (slot, &misses) in counts.filter(|(_, misses)| **misses > 0 || !supplied.is_empty()) {
            let Some((table, entry)) = self.image().pity_name(slot) else { continue };
            let known = supplied.get(table).is_some_and(|known| known.contains_key(entry));
            if misses > 0 || known {
                let entries = updated.entry(table.to_owned()).or_default();
                entries.insert(entry.to_owned(), misses.into());
            }
        }
        updated
    }
}
