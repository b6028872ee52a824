//! An image's values by player and time.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::build::contradiction;
use super::{IMAGE_FORMAT_TARGETING, Image, ImageError};
use crate::content::targeting::{Condition, Query, Resolved, Targeting, is_synthetic};
use crate::ir::Slot;
use crate::page::Page;
use crate::schedule::Activity;
use crate::scope::Scope;

impl<B: AsRef<[u8]>> Image<B> {
    /// Checks the targeting against the parameters and timers, and parses the schedules that it needs.
    pub(super) fn bind_targeting(&mut self) -> Result<(), ImageError> {
        let is_declared = |at| self.slot(at as u16).is_some_and(|one| !is_synthetic(one.name));
        self.declared_params = (0..self.slot_count()).rposition(is_declared).map_or(0, |at| at + 1);
        let fail = |reason: String| contradiction("targeting of", self.ruleset(), reason);
        let format = self.format();
        if format <= IMAGE_FORMAT_TARGETING
            && self.targeting().is_empty() == (format == IMAGE_FORMAT_TARGETING)
        {
            return Err(fail(format!("it does not match image format {format}")));
        }
        // The compiler's proofs against overflow and division by zero assume these ranges.
        for (slot, overrides) in &self.targeting().slots {
            let param = self.slot(*slot).ok_or_else(|| fail(format!("no parameter {slot}")))?;
            let Slot { min, max, .. } = param.slot;
            let is_outside = |raw: i64| !(min..=max).contains(&raw);
            if let Some(one) = overrides.iter().find(|one| one.raw().is_none_or(is_outside)) {
                let reason = format!("its variant `{}` is outside {min} to {max}", one.variant);
                return Err(contradiction("parameter", param.name, reason));
            }
        }
        let used: BTreeSet<u16> =
            self.targeting().overrides().filter_map(|one| one.when.during).collect();
        let count = used.last().map_or(0, |last| usize::from(*last) + 1);
        let defs: Vec<_> = self.timers().take(count).collect();
        let timers = used.into_iter().map(|at| {
            let timer =
                defs.get(usize::from(at)).and_then(|def| Activity::new(self.ruleset(), def));
            Ok((at, Arc::new(timer.ok_or_else(|| fail(format!("no timer {at} with a duration")))?)))
        });
        self.content.timers = timers.collect::<Result<_, ImageError>>()?;
        Ok(())
    }

    /// The audiences, experiments and targeted overrides.
    #[must_use]
    #[inline]
    pub fn targeting(&self) -> &Targeting {
        &self.content.targeting
    }

    /// The names of the parameters that are declared with targeted overrides.
    pub fn targeted_params(&self) -> impl Iterator<Item = &str> {
        let slots = self.targeting().slots.keys().filter_map(|slot| self.param(*slot));
        slots.map(|param| param.name).chain(self.targeting().cells.keys().map(String::as_str))
    }

    /// A copy in which these parameters have no targeted overrides; `None` if none of them has any.
    #[must_use]
    pub fn without_overrides<'n>(&self, params: impl Iterator<Item = &'n str>) -> Option<Image<B>>
    where
        B: Clone,
    {
        let mut copy: Option<Image<B>> = None;
        for name in params {
            let (slot, known) = (self.param_index(name), self.targeting());
            if slot.map_or_else(|| known.of_cell(name), |slot| known.of_slot(slot)).is_empty() {
                continue;
            }
            let Targeting { slots, cells, .. } =
                &mut copy.get_or_insert_with(|| self.clone()).content.targeting;
            let overrides = slot.map_or_else(|| cells.get_mut(name), |slot| slots.get_mut(&slot));
            overrides.into_iter().for_each(Vec::clear);
        }
        copy
    }

    /// Whether a timer is active by its schedule; `false` unless an override depends on it.
    #[must_use]
    pub fn timer_active(&self, timer: u16, now_ms: i64) -> bool {
        self.content.timer_active(timer, now_ms)
    }

    /// A slot's raw value for a player and a time, given the plain page of the query's scope. Takes no lock and
    /// does not allocate.
    #[must_use]
    pub fn param_for(&self, page: &Page, slot: u16, query: Query<'_>) -> Option<Resolved<'_, i64>> {
        let (targeting, at) = (self.targeting(), usize::from(slot));
        let active = |timer| self.timer_active(timer, query.now_ms);
        Some(match targeting.resolve(targeting.of_slot(slot), query, active) {
            Some(one) => Resolved::matched((one, one.raw()?)),
            None => Resolved::plain((*page.values.get(at)?, *page.origins.get(at)?)),
        })
    }

    /// All values for a player and a time. Its [`Page::key`] is that of the plain page, so it is no cache key.
    #[must_use]
    pub fn page_for(&self, query: Query<'_>) -> Page {
        let mut page = self.page(query.scope);
        for &slot in self.targeting().slots.keys() {
            if let Some(found) = self.param_for(&page, slot, query) {
                page.values[usize::from(slot)] = found.value;
                page.origins[usize::from(slot)] = found.origin;
            }
        }
        page
    }

    /// The first instant after `now_ms` at which a value in `scope` may change, for any player.
    #[must_use]
    pub fn next_change(&self, scope: &Scope, now_ms: i64) -> Option<i64> {
        let next = |when: &Condition| match (when.from_ms, when.until_ms) {
            (Some(from), _) if now_ms < from => Some(from),
            (_, Some(until)) if until <= now_ms => None,
            (_, until) => {
                let timer =
                    when.during.and_then(|at| self.content.timers.get(&at)?.next_change(now_ms));
                timer.into_iter().chain(until).min()
            }
        };
        let conditions = self.targeting().overrides().map(|one| &one.when);
        conditions.filter(|when| when.applies_in(scope)).filter_map(next).min()
    }
}
