//! Shadow evaluation: this node's sample of inputs on the live version and on a candidate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::evaluate::Scratch;
use cairn_sdk::report::{Field, Input};
use cairn_types::preview::{Amounts, Pair, Totals, TriggerTotals};
use cairn_types::traffic::add;

use super::{EvalError, EvalRequest, Evaluated, InputValue, Live, Location};
use crate::stage::{Loaded, Staged};

/// Time after which a preview skips the rest of the sample. Typical rules need a few percent of it.
const BUDGET: Duration = Duration::from_secs(1);
/// Number of inputs that are replayed whatever the time, because a busy host can spend a budget without running.
const INPUTS_MIN: usize = 64;

impl Live {
    /// Returns whether a preview has inputs to work on. Fails if sampling is disabled on this node.
    pub fn has_sample(&self) -> Result<bool, &'static str> {
        let usage = self.channel_usage().filter(|usage| usage.is_sampling);
        Ok(usage.ok_or("it runs with --no-sampling")?.state().has_sample())
    }

    /// Evaluates the sample on this version and on `candidate`. Kill switches are ignored, because the candidate
    /// is often the fix for a disabled rule. Nothing is counted as traffic. It blocks for about `BUDGET` at most.
    ///
    /// # Errors
    /// If a sandbox cannot be created, or the candidate belongs to another rule set.
    pub fn preview(&self, candidate: &Staged) -> Result<Totals, String> {
        self.replay(candidate, compare)
    }

    /// Like [`Live::preview`], for the amounts that rules emit.
    pub fn preview_amounts(&self, candidate: &Staged) -> Result<Amounts, String> {
        self.replay(candidate, super::amounts::compare)
    }

    fn replay<T>(
        &self,
        candidate: &Staged,
        compare: impl FnOnce(&Live, &Live, &[Arc<[u8]>]) -> cairn_sdk::Result<T>,
    ) -> Result<T, String> {
        if candidate.loaded.version().ruleset != self.ruleset() {
            return Err("the version belongs to another rule set".to_owned());
        }
        let sample = self.channel_usage().map(|usage| usage.state().sample()).unwrap_or_default();
        let both = [&self.loaded, &candidate.loaded];
        let were_warm = both.map(|loaded| loaded.is_warm());
        let totals = compare(&shadow(both[0]), &shadow(both[1]), &sample);
        for (loaded, _) in both.into_iter().zip(were_warm).filter(|(_, was_warm)| !was_warm) {
            loaded.unload();
        }
        totals.map_err(|error| error.to_string())
    }
}

fn shadow(loaded: &Arc<Loaded>) -> Live {
    let version = loaded.version();
    Live::detached(loaded.clone(), &version.version, version.digest)
}

fn compare(live: &Live, candidate: &Live, sample: &[Arc<[u8]>]) -> cairn_sdk::Result<Totals> {
    live.loaded.with_sandbox(live.default_scope(), live.kills(), |live_evaluator| {
        candidate.loaded.with_sandbox(live.default_scope(), live.kills(), |new_evaluator| {
            let (mut on_live, mut on_candidate) = (Scratch::default(), Scratch::default());
            let mut totals = Totals::default();
            for input in inputs_within(sample, BUDGET) {
                let (trigger, request) = (input.trigger.clone(), request(input));
                // Skip inputs from an earlier version that the live version rejects.
                let Ok(old) = live.evaluate_one(&request, live_evaluator, &mut on_live) else {
                    continue;
                };
                let new = candidate.evaluate_one(&request, new_evaluator, &mut on_candidate);
                count(totals.triggers.entry(trigger).or_default(), old, new);
            }
            totals
        })
    })?
}

/// Decodes the sample's inputs until `budget` has passed.
pub(super) fn inputs_within(sample: &[Arc<[u8]>], budget: Duration) -> impl Iterator<Item = Input> {
    let started = Instant::now();
    let is_due = move |(index, _): &(usize, _)| *index < INPUTS_MIN || started.elapsed() < budget;
    sample.iter().enumerate().take_while(is_due).filter_map(|(_, bytes)| Input::decode(bytes))
}

pub(super) fn request(input: Input) -> EvalRequest {
    let fields = input.fields.into_iter().map(|(name, value)| match value {
        Field::Bool(value) => (name, InputValue::Bool(value)),
        Field::Number(text) => (name, InputValue::Number(text)),
        Field::Text(text) => (name, InputValue::Text(text)),
    });
    EvalRequest {
        trigger: Some(input.trigger),
        context: fields.collect(),
        seed: input.seed,
        player: input.player,
        location: Location { zone: Some(input.zone), shard: Some(input.shard) },
        now_ms: Some(input.now_ms),
        counters: input.counters.into_iter().collect(),
        active: input.timers.into_iter().collect(),
        ..EvalRequest::default()
    }
}

fn count<'a>(
    totals: &mut TriggerTotals,
    mut old: Evaluated<'a>,
    new: Result<Evaluated<'a>, EvalError>,
) {
    totals.inputs += 1;
    let mut new = match new {
        Ok(new) => new,
        Err(error) => {
            totals.refused += 1;
            return add(&mut totals.causes, &cause(&error), 1);
        }
    };
    // Moving a rule to another file changes the order, but no decision.
    for one in [&mut old, &mut new] {
        one.fired.sort_unstable();
        one.outcomes.sort_by(|a, b| a.rule.cmp(b.rule));
    }
    totals.differing += u64::from((&old.fired, &old.outcomes) != (&new.fired, &new.outcomes));
    count_names(&mut totals.rules, [&old, &new].map(|one| one.fired.iter().copied().collect()));
    let items = [&old, &new].map(|one| {
        one.outcomes.iter().flat_map(|one| &one.loot).map(|one| one.item.as_str()).collect()
    });
    count_names(&mut totals.items, items);
}

fn count_names(counts: &mut BTreeMap<String, Pair>, [live, candidate]: [BTreeSet<&str>; 2]) {
    live.into_iter().for_each(|name| counts.entry(name.to_owned()).or_default().live += 1);
    candidate
        .into_iter()
        .for_each(|name| counts.entry(name.to_owned()).or_default().candidate += 1);
}

/// Summarizes an error without its message, which may quote input that must not leave this host.
fn cause(error: &EvalError) -> String {
    let code = error.code().replace('-', " ");
    match error.field().as_deref().and_then(|path| path.splitn(3, '.').nth(2)) {
        Some(name) => format!("{code} `{name}`"),
        None => code,
    }
}
