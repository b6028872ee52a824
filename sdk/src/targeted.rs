//! Reads of parameters for a player and a time.

use cairn_bundle::content::{Cell, Param};
use cairn_bundle::targeting::{Query, Resolved};
use cairn_bundle::value::Value;

use crate::meter::Item;
use crate::{Result, Version};

impl Version {
    /// A parameter's value and variant for a player and a time; `None` if there is no such parameter.
    ///
    /// The player 0 matches no audience or arm; [`crate::player_id`] converts a UUID or a name. The time is in
    /// milliseconds since the Unix epoch, and 0 means the system time. Allocates only the name of an enum
    /// value or a symbol.
    #[must_use]
    pub fn param_for(&self, name: &str, player: u64, now_ms: i64) -> Option<Resolved<'_, Value>> {
        let param = self.image().param(self.param_index(name)?)?;
        let found = self.param_raw_for(param.index, player, now_ms)?;
        Some(found.map(|raw| Value::from_raw(param.slot.ty, raw, self.image())))
    }

    /// As [`Version::param_for`], for a [raw value](Version::param_raw) by index. Never locks or allocates.
    #[must_use]
    pub fn param_raw_for(&self, index: u16, player: u64, now_ms: i64) -> Option<Resolved<'_, i64>> {
        let (image, query) = (self.image(), Query { scope: self.scope(), player, now_ms });
        if usize::from(index) >= image.param_count() {
            return self.missing_param(index);
        }
        image.param_for(self.page(), index, query.or_now(image.targeting().of_slot(index)))
    }

    /// As [`Version::param_for`], for a text or list parameter. Never locks or allocates.
    #[must_use]
    pub fn param_cell_for(
        &self,
        name: &str,
        player: u64,
        now_ms: i64,
    ) -> Option<Resolved<'_, Cell<'_>>> {
        let param = self.counted_param(name, self.content().param(name), Item::Cell)?;
        Some(self.resolve_cell(param, player, now_ms))
    }

    /// As [`Version::param_cell_for`], for the result of [`Version::expect_param`].
    #[must_use]
    pub fn resolve_cell<'a>(
        &self,
        param: Param<'a>,
        player: u64,
        now_ms: i64,
    ) -> Resolved<'a, Cell<'a>> {
        let overrides = self.image().targeting().of_cell(&param.def().name);
        param.resolve(Query { scope: self.scope(), player, now_ms }.or_now(overrides))
    }

    /// The name of a player's arm in an experiment; `None` if the player is not enrolled.
    ///
    /// # Errors
    /// `Unknown`.
    pub fn arm(&self, experiment: &str, player: u64) -> Result<Option<&str>> {
        let found = self.image().targeting().experiments.iter().find(|one| one.name == experiment);
        let found = found.ok_or_else(|| self.unknown("experiment", experiment))?;
        Ok(found.arm(player).map(|arm| found.arms[usize::from(arm)].0.as_str()))
    }

    /// The first instant after `now_ms` at which a parameter may change. Never locks or allocates.
    #[must_use]
    pub fn next_change(&self, now_ms: i64) -> Option<i64> {
        let (image, query) = (self.image(), Query { scope: self.scope(), player: 0, now_ms });
        image.next_change(self.scope(), query.or_now(image.targeting().overrides()).now_ms)
    }
}
