//! Gives an omitted seed and time their true values, and refuses an evaluation that needs any other omitted input.

use cairn_bundle::inputs::{Input, InputSet};
use cairn_bundle::ir::On;
use cairn_bundle::layout::{NOW_AT, SEED_AT, context_bytes};
use cairn_bundle::limits::FIELDS_MAX;
use cairn_bundle::schedule::Windows;
use cairn_bundle::targeting::now_ms;

use crate::seed::fresh_seed;
use crate::unit::FragmentKills;
use crate::{Context, Error, Result, Version};

/// An evaluator's copy of a context, with the seed and the time filled in.
pub(crate) struct Completion {
    bytes: Vec<u8>,
    windows: Option<Windows>,
}

impl Completion {
    pub(crate) fn new(version: &Version) -> Completion {
        let slots = FIELDS_MAX + version.image().counter_count() + version.image().timer_count();
        Completion { bytes: Vec::with_capacity(context_bytes(slots)), windows: None }
    }

    /// Looks up the timers' schedules, so that the first evaluation does not.
    pub(crate) fn warm(&mut self, version: &Version, now_ms: i64) {
        if version.image().timer_count() > 0 {
            version.windows_at(now_ms, &mut self.windows);
        }
    }

    /// Returns the bytes on which the context's rules run. `given` are its own.
    #[inline(always)]
    pub(crate) fn for_rules<'a>(
        &'a mut self,
        context: &Context,
        given: &'a [u8],
        kills: &[Option<FragmentKills>],
    ) -> Result<&'a [u8]> {
        let missing = context.missing();
        if missing.is_empty() {
            return Ok(given);
        }
        if !missing.without_defaults().is_empty() && !context.is_tolerant {
            check_rules(context, kills)?;
        }
        Ok(self.fill(context, given, missing.contains(Input::Time)))
    }

    /// Copies a context, with a fresh seed if it has none, and with the clock's time and timers if `lacks_time`.
    #[inline(never)]
    pub(crate) fn fill(&mut self, context: &Context, given: &[u8], lacks_time: bool) -> &[u8] {
        given.clone_into(&mut self.bytes);
        if context.omitted().contains(Input::Seed) {
            self.put(SEED_AT, fresh_seed());
        }
        if lacks_time {
            let now_ms = now_ms();
            self.put(NOW_AT, now_ms.cast_unsigned());
            context.timers().write(context.version(), now_ms, &mut self.windows, &mut self.bytes);
        }
        &self.bytes
    }

    #[inline]
    fn put(&mut self, at: u32, value: u64) {
        if let Some(word) = self.bytes.get_mut(at as usize..).and_then(<[u8]>::first_chunk_mut) {
            *word = value.to_le_bytes();
        }
    }
}

/// Fails for the first rule that needs an omitted input. A kill switch on that rule ends the errors.
#[cold]
fn check_rules(context: &Context, kills: &[Option<FragmentKills>]) -> Result<()> {
    let (version, omitted) = (context.version(), context.omitted().without_defaults());
    for fragment in version.fragments_on(context.on()) {
        let kills = kills.get(usize::from(fragment)).and_then(Option::as_ref);
        for (rule, at) in version.fragments()[usize::from(fragment)].rules.iter().zip(0..) {
            let is_evaluated = context.only_rule.is_none_or(|only| only == (fragment, at))
                && !kills.is_some_and(|kills| kills.is_disabled(usize::from(at)));
            let missing = version.needs().of_rule((fragment, at)) & omitted;
            if is_evaluated && !missing.is_empty() {
                let needed_by = format!("rule `{}`", rule.name);
                return Err(context.record_error(error(version, needed_by, missing, None)));
            }
        }
    }
    Ok(())
}

/// Returns the error of a direct roll that lacks inputs.
#[cold]
pub(crate) fn roll_error(version: &Version, table: u16, missing: InputSet) -> Error {
    let image = version.image();
    let needed_by = format!("loot table `{}`", image.table(table).map_or("?", |one| one.name));
    error(version, needed_by, missing, version.needs().decider(image, table))
}

fn error(version: &Version, needed_by: String, missing: InputSet, decider: Option<On>) -> Error {
    let image = version.image();
    let input = missing.iter().next().unwrap_or(Input::Unstated);
    let remedy = match (input, decider) {
        (Input::Player, _) => "it reads `bucket`, so pass the player's id".to_owned(),
        (Input::Pity, _) => "pass the player's stored misses, or empty ones at first".to_owned(),
        (Input::Context, Some(On::Trigger(index))) => format!(
            "it has conditional entries, so roll it with the trigger `{}` and its fields",
            image.trigger(index).map_or("?", |trigger| trigger.name)
        ),
        (Input::Context, _) => "it has conditional entries, so give it and its nested tables the same `on`, and roll it with that trigger".to_owned(),
        _ => "pass its count, even if that is 0".to_owned(),
    };
    Error::Omitted { input, name: input.name(image).to_owned(), needed_by, remedy }
}
