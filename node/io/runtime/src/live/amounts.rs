//! The amounts that two versions emit on this node's sample of inputs: now, and at later moments.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use cairn_bundle::amounts::{Amount, Field, fields, moments, number};
use cairn_sdk::Evaluator;
use cairn_types::preview::{Amounts, MOMENTS_MAX};

use super::evaluate::{Scratch, wall_ms};
use super::preview::{inputs_within, request};
use super::{EvalRequest, Live};

/// Time after which the rest of the sample is skipped. Each input is tried at every moment.
const BUDGET: Duration = Duration::from_millis(500);

/// One version, with the fields of each outcome by fragment and rule.
struct Emitter<'a> {
    live: &'a Live,
    fields: Vec<Vec<Vec<Vec<Field>>>>,
}

impl<'a> Emitter<'a> {
    fn new(live: &'a Live) -> Emitter<'a> {
        let fragments = live.loaded.version().fragments().iter();
        Emitter {
            live,
            fields: fragments.map(|meta| meta.rules.iter().map(fields).collect()).collect(),
        }
    }

    /// Returns the emitted numbers by their field's key. A rejected input has none.
    fn numbers(
        &self,
        request: &EvalRequest,
        evaluator: &mut Evaluator,
        scratch: &mut Scratch,
    ) -> BTreeMap<&str, (&Field, f64)> {
        let mut all = BTreeMap::new();
        if self.live.evaluate_one(request, evaluator, scratch).is_err() {
            return all;
        }
        for emitted in scratch.outcome.emitted_raw() {
            let (fragment, rule, outcome) = emitted.place;
            let fields =
                &self.fields[usize::from(fragment)][usize::from(rule)][usize::from(outcome)];
            let raws = emitted
                .loot
                .map(|loot| i64::from(loot.count))
                .into_iter()
                .chain(emitted.payload.iter().copied());
            all.extend(
                fields.iter().zip(raws).filter_map(|(field, raw)| {
                    Some((&*field.key, (field, number(field.ty, raw)?)))
                }),
            );
        }
        all
    }
}

/// Returns the fields that differ on some input.
pub(super) fn compare(
    live: &Live,
    candidate: &Live,
    sample: &[Arc<[u8]>],
) -> cairn_sdk::Result<Amounts> {
    let mut later = moments([live.image(), candidate.image()], wall_ms());
    let truncated = later.len() > MOMENTS_MAX;
    later.truncate(MOMENTS_MAX);
    let (old, new) = (Emitter::new(live), Emitter::new(candidate));
    let mut found = BTreeMap::<(usize, &str), Option<Amount>>::new();
    live.loaded.with_sandbox(live.default_scope(), live.kills(), |old_evaluator| {
        candidate.loaded.with_sandbox(live.default_scope(), live.kills(), |new_evaluator| {
            let (mut on_old, mut on_new) = (Scratch::default(), Scratch::default());
            for mut request in inputs_within(sample, BUDGET).map(request) {
                for (index, moment) in [None].into_iter().chain(later.iter().map(Some)).enumerate()
                {
                    // Timers then follow their schedules, whatever the game says of them now.
                    if let Some(moment) = moment {
                        request.now_ms = Some(moment.at_ms);
                        request.active.clear();
                    }
                    let (when, next_at) = moment.map_or(("", ""), |one| (&one.when, &one.next_at));
                    let before = old.numbers(&request, old_evaluator, &mut on_old);
                    for (key, (field, value)) in new.numbers(&request, new_evaluator, &mut on_new) {
                        let Some(&(earlier, was)) = before.get(key) else { continue };
                        let amount = found
                            .entry((index, key))
                            .or_insert_with(|| Amount::new([earlier, field], when, next_at));
                        amount.iter_mut().for_each(|amount| amount.add([was, value]));
                    }
                }
            }
        })
    })??;
    let changes = found.into_values().flatten().filter(|amount| amount.differing > 0);
    Ok(Amounts { changes: changes.collect(), truncated })
}
