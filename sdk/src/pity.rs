//! A player's pity counters for loot tables.

use cairn_bundle::pity::Misses;
use cairn_merkle::Digest;

use crate::{Error, Result, Version};

/// One player's misses under one version: for each `pity`, the number of times its entry did not
/// drop.
///
/// Store it with the player's record, as (table, entry) → misses: [`Pity::restore`] imports it and
/// [`Pity::iter`] exports it. In memory it is one counter per pity; a roll updates it in place
/// without allocating.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pity {
    bundle: Digest,
    pub(crate) misses: Misses,
}

impl Pity {
    /// Creates zeroed counters. Allocates once, or not at all if the version's tables have no pity.
    #[must_use]
    pub fn new(version: &Version) -> Pity {
        Pity { bundle: version.digest, misses: Misses::new(version.image()) }
    }

    /// Sets one counter. Linear in the version's number of pities.
    ///
    /// # Errors
    /// `OtherPity`; `Pity` for a name unknown to this version or a count over its limit.
    pub fn set(
        &mut self,
        version: &Version,
        table: &str,
        entry: &str,
        misses: u64,
    ) -> Result<&mut Pity> {
        self.check(version)?;
        self.misses.set(version.image(), table, entry, misses)?;
        Ok(self)
    }

    /// Restores a player's stored counters, saved under any version, and returns those unknown to
    /// this version in the order given. Store those unchanged: after a rollback they are the newer
    /// version's counts. Costs one pass over the version's pities, then logarithmic time per
    /// counter.
    ///
    /// # Errors
    /// `OtherPity`; `Pity` names the first count over its limit, known or not. The counters are unchanged on
    /// error.
    pub fn restore<'n>(
        &mut self,
        version: &Version,
        counts: impl IntoIterator<Item = (&'n str, &'n str, u64)>,
    ) -> Result<Vec<(&'n str, &'n str, u64)>> {
        self.check(version)?;
        Ok(self.misses.restore(version.image(), counts)?)
    }

    /// Table, entry and misses of every pity, in declared order; none for another version.
    pub fn iter<'a>(
        &'a self,
        version: &'a Version,
    ) -> impl Iterator<Item = (&'a str, &'a str, u32)> {
        let own = self.bundle == version.digest;
        own.then(|| self.misses.iter(version.image())).into_iter().flatten()
    }

    /// The misses alone, in the order of [`Pity::iter`].
    #[must_use]
    #[inline]
    pub fn counts(&self) -> &[u32] {
        self.misses.counts()
    }

    /// Converts the counters to another version. Pities with the same name keep their counts, and
    /// removed ones are dropped. Allocates once.
    #[must_use]
    pub fn carry(&self, from: &Version, to: &Version) -> Pity {
        if self.bundle != from.digest {
            return Pity::new(to);
        }
        Pity { bundle: to.digest, misses: self.misses.carry(from.image(), to.image()) }
    }

    /// Resets all counters, keeping the allocation.
    pub fn clear(&mut self) {
        self.misses.clear();
    }

    #[inline]
    pub(crate) fn check(&self, version: &Version) -> Result<()> {
        if self.bundle == version.digest {
            return Ok(());
        }
        Err(Error::OtherPity { pity: self.bundle, version: version.digest })
    }
}
