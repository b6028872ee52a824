//! Shadow evaluation: this node's sample of inputs on the live version and on a candidate.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::evaluate::Scratch;
use cairn_sdk::report::{Field, Input};
use cairn_types::preview::{Pair, Totals, TriggerTotals};
use cairn_types::traffic::add;

use super::{EvalError, EvalRequest, Evaluated, Given, Live, Place};
use crate::stage::{Loaded, Staged};

/// The time after which a preview leaves out the rest of the sample. A full sample of typical rules takes a few
/// hundredths of that.
const BUDGET: Duration = Duration::from_secs(1);

impl Live {
    /// Whether a preview has inputs to work on.
    ///
    /// # Errors
    /// If this node keeps none.
    pub fn has_sample(&self) -> Result<bool, &'static str> {
        let usage = self.channel_usage().filter(|usage| usage.is_sampling);
        Ok(usage.ok_or("it runs with --no-sampling")?.state().has_sample())
    }

    /// Evaluates the sample on this version and on `candidate`. Kill switches are ignored, because the candidate
    /// is often the fix for a disabled rule. Nothing is counted as traffic. It blocks for up to `BUDGET`.
    ///
    /// # Errors
    /// If a sandbox cannot be created, or the candidate belongs to another rule set.
    pub fn preview(&self, candidate: &Staged) -> Result<Totals, String> {
        if candidate.loaded.version().ruleset != self.ruleset() {
            return Err("the version belongs to another rule set".to_owned());
        }
        let sample = self.channel_usage().map(|usage| usage.state().sample()).unwrap_or_default();
        let both = [&self.loaded, &candidate.loaded];
        let were_awake = both.map(|loaded| loaded.is_awake());
        let totals = compare(&shadow(both[0]), &shadow(both[1]), &sample);
        for (loaded, _) in both.into_iter().zip(were_awake).filter(|(_, was_awake)| !was_awake) {
            loaded.rest();
        }
        totals.map_err(|error| error.to_string())
    }
}

fn shadow(loaded: &Arc<Loaded>) -> Live {
    let version = loaded.version();
    Live::on_no_record(loaded.clone(), &version.version, version.digest)
}

fn compare(live: &Live, candidate: &Live, sample: &[Arc<[u8]>]) -> cairn_sdk::Result<Totals> {
    live.loaded.with(live.home(), live.kills(), |before| {
        candidate.loaded.with(live.home(), live.kills(), |after| {
            let began = Instant::now();
            let (mut on_live, mut on_candidate) = (Scratch::default(), Scratch::default());
            let mut totals = Totals::default();
            let in_time = sample.iter().take_while(|_| began.elapsed() < BUDGET);
            for input in in_time.filter_map(|bytes| Input::decode(bytes)) {
                let (trigger, request) = (input.trigger.clone(), request(input));
                // It was sampled under an earlier version.
                let Ok(was) = live.evaluate_one(&request, before, &mut on_live) else { continue };
                let is = candidate.evaluate_one(&request, after, &mut on_candidate);
                count(totals.triggers.entry(trigger).or_default(), was, is);
            }
            totals
        })
    })?
}

fn request(input: Input) -> EvalRequest {
    let fields = input.fields.into_iter().map(|(name, value)| match value {
        Field::Bool(value) => (name, Given::Bool(value)),
        Field::Number(text) => (name, Given::Number(text)),
        Field::Text(text) => (name, Given::Text(text)),
    });
    EvalRequest {
        trigger: Some(input.trigger),
        context: fields.collect(),
        seed: input.seed,
        player: input.player,
        place: Place { zone: Some(input.zone), shard: Some(input.shard) },
        now_ms: Some(input.now_ms),
        counters: input.counters.into_iter().collect(),
        active: input.timers.into_iter().collect(),
        ..EvalRequest::default()
    }
}

fn count<'a>(
    totals: &mut TriggerTotals,
    mut was: Evaluated<'a>,
    is: Result<Evaluated<'a>, EvalError>,
) {
    totals.inputs += 1;
    let mut is = match is {
        Ok(is) => is,
        Err(error) => {
            totals.refused += 1;
            return add(&mut totals.causes, &cause(&error), 1);
        }
    };
    // Moving a rule to another file changes the order, but no decision.
    for one in [&mut was, &mut is] {
        one.fired.sort_unstable();
        one.outcomes.sort_by(|a, b| a.rule.cmp(b.rule));
    }
    totals.differing += u64::from((&was.fired, &was.outcomes) != (&is.fired, &is.outcomes));
    count_names(&mut totals.rules, [&was, &is].map(|one| one.fired.iter().copied().collect()));
    let items = [&was, &is].map(|one| {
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

/// Why an input is refused. An error's message may quote the input, which must not leave this host.
fn cause(error: &EvalError) -> String {
    let code = error.code().replace('-', " ");
    match error.field().as_deref().and_then(|path| path.splitn(3, '.').nth(2)) {
        Some(name) => format!("{code} `{name}`"),
        None => code,
    }
}
