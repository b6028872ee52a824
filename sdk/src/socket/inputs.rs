//! Evaluation of binary contexts, in the layout that generated code uses.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;

use cairn_bundle::context::ContextView;
use cairn_bundle::guard::Guard;
use cairn_bundle::inputs::{Input, InputSet};
use cairn_bundle::ir::On;
use cairn_bundle::loot::Drop;

use super::frame::{ROLLED, Writer};
use crate::{Context, Error, Evaluator, Pity, Result, Version, fresh_seed};

/// One evaluation or roll request. It is untrusted, and every byte is validated.
#[derive(Debug)]
pub struct Packed<'a> {
    /// The trigger or timer; `None` for a roll that evaluates no conditions.
    pub on: Option<On>,
    /// See [`cairn_bundle::layout`].
    pub context: &'a [u8],
    /// The player's pity counters: table, entry and misses.
    pub pity: Vec<(&'a str, &'a str, u64)>,
}

impl Packed<'_> {
    /// Returns the inputs that a roll without a trigger omits.
    pub fn omitted_by_roll(&self) -> InputSet {
        let slots = ContextView::new(self.context, 0).map_or(&[][..], |view| view.slots());
        match Guard::find(slots).and_then(|guard| InputSet::stated(guard, 0)) {
            Some(stated) => {
                (stated & InputSet::NONE.with(Input::Seed).with(Input::Pity)).with(Input::Context)
            }
            None => InputSet::NONE.with(Input::Unstated),
        }
    }
}

/// The contexts and pity counters of one version, which are reused between requests.
pub struct Inputs {
    version: Arc<Version>,
    contexts: BTreeMap<On, Context>,
    pity: Pity,
    /// Whether `pity` may hold nonzero counters.
    has_pity: bool,
    /// See [`Context::tolerate_omissions`].
    is_tolerant: bool,
}

impl Inputs {
    pub fn new(version: &Arc<Version>) -> Inputs {
        let (version, pity) = (Arc::clone(version), Pity::new(version));
        Inputs { version, contexts: BTreeMap::new(), pity, has_pity: false, is_tolerant: false }
    }

    /// See [`Context::tolerate_omissions`].
    #[must_use]
    pub fn tolerating(self, is_tolerant: bool) -> Inputs {
        Inputs { is_tolerant, ..self }
    }

    /// Evaluates one request, and writes its result. After an error, call [`Writer::fail`].
    #[inline(always)]
    pub fn evaluate(
        &mut self,
        evaluator: &mut Evaluator,
        input: &Packed<'_>,
        writer: &mut Writer<'_>,
        on_drop: impl Fn(&Drop<'_>),
    ) -> Result<()> {
        self.restore_pity(input)?;
        let Inputs { version, contexts, pity, has_pity, is_tolerant } = self;
        let context = context(contexts, version, input, *is_tolerant)?;
        let decision = evaluator.decide(context)?;
        writer.begin(&decision);
        decision.emit(
            #[inline(always)]
            |emission| {
                writer.add_outcome(emission);
                *has_pity |= emission.has_loot();
                emission.roll(version, pity, |drop| {
                    on_drop(&drop);
                    writer.add_drop(drop);
                })
            },
        )?;
        let drawn = context.omitted().contains(Input::Seed).then(|| decision.seed());
        writer.end(if *has_pity { pity.counts() } else { &[] }, drawn);
        Ok(())
    }

    /// Rolls a table by id or name, and appends the response. Conditional entries are evaluated against the context.
    pub fn roll(
        &mut self,
        evaluator: &mut Evaluator,
        (table, count): (&str, u32),
        input: &Packed<'_>,
        (outbox, staleness_ms): (&mut Vec<u8>, u64),
        on_drop: impl Fn(&Drop<'_>),
    ) -> Result<()> {
        self.restore_pity(input)?;
        let Inputs { version, contexts, pity, has_pity, is_tolerant } = self;
        *has_pity = true;
        let mut drops = Vec::new();
        let drawn = if input.on.is_none() {
            let (table, omitted) = (version.table(table)?, input.omitted_by_roll());
            let drawn = omitted.contains(Input::Seed).then(fresh_seed);
            let given = ContextView::new(input.context, 0).map_or(0, |view| view.seed());
            let (roll, refused) = (
                (drawn.unwrap_or(given), count),
                if *is_tolerant { InputSet::NONE } else { omitted },
            );
            version.roll_without_context(table, roll, refused, pity, &mut drops)?;
            evaluator.recorder().inspect(|recorder| recorder.note_bare_roll(table, &omitted));
            drawn
        } else {
            let context = context(contexts, version, input, *is_tolerant)?;
            let request = evaluator.request(context, table, count)?;
            version.roll_request(&request, pity, &mut drops)?;
            context.omitted().contains(Input::Seed).then_some(request.seed)
        };
        drops.iter().for_each(on_drop);
        let mut writer = Writer::new(outbox, ROLLED);
        writer.staleness(staleness_ms);
        writer.loot(&drops);
        writer.misses(pity.counts());
        writer.seed(drawn);
        writer.finish();
        Ok(())
    }

    /// Loads the request's pity counters, ignoring any that this version does not define.
    #[inline]
    fn restore_pity(&mut self, input: &Packed<'_>) -> Result<()> {
        // Clearing is linear in the number of counters, and most evaluations use none.
        if std::mem::replace(&mut self.has_pity, !input.pity.is_empty()) {
            self.pity.clear();
        }
        if self.has_pity {
            self.pity.restore(&self.version, input.pity.iter().copied())?;
        }
        Ok(())
    }
}

/// Loads the request into the cached context for its trigger or timer.
#[inline]
fn context<'a>(
    contexts: &'a mut BTreeMap<On, Context>,
    version: &Arc<Version>,
    input: &Packed<'_>,
    is_tolerant: bool,
) -> Result<&'a Context> {
    // A roll without a trigger never gets here. An evaluation without one fails on the invalid index.
    let on = input.on.unwrap_or(On::Trigger(u16::MAX));
    let context = match contexts.entry(on) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(free) => free.insert(Context::new(version, on)?),
    };
    context.load(input.context)?.tolerate_omissions(is_tolerant);
    Ok(context)
}

/// Returns an error's problem code, and a hint.
pub fn classify(error: &Error) -> (&'static str, Option<String>) {
    match error {
        Error::Unknown { .. } => ("unknown-name", None),
        Error::OutOfRange { min, max, .. } => {
            ("out-of-range", Some(format!("use a value from {min} to {max}")))
        }
        Error::Value { .. } => ("bad-value", None),
        Error::Unset { .. } => ("missing-field", Some("set every field of the trigger".to_owned())),
        Error::Omitted { .. } => ("missing-input", None),
        Error::Trap { .. } => ("fault", Some("report it to the author of this bundle".to_owned())),
        Error::Pity(_) => ("out-of-range", None),
        Error::Loot(_) => ("loot", None),
        Error::RawContext { .. } | Error::Shape { .. } | Error::Layout { .. } => {
            let hint = "run `cairn codegen` on the current rules and rebuild the game";
            ("bad-context", Some(hint.to_owned()))
        }
        _ => ("internal", None),
    }
}
