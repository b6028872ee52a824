//! Batch evaluation: many requests on one sandbox, each succeeding or failing independently.

mod context;

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cairn_bundle::ir::{Audience, On};
use cairn_sdk::{Context, Evaluator, LootRequest, Value};
use cairn_types::evaluate::PityMap;

use super::Live;
use super::error::{EvalError, Hints};
use super::location::Location;
use super::pity::UnknownPity;
use super::roll::ItemDrop;
use super::traffic::Caller;

/// An untyped value from a caller. Numbers stay text, so that they never pass through floating point.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InputValue<S = String> {
    Bool(bool),
    /// A number's exact text.
    Number(S),
    Text(S),
}

impl<S> InputValue<S> {
    /// Converts the string type.
    pub(super) fn map<'a, T>(&'a self, convert: impl FnOnce(&'a S) -> T) -> InputValue<T> {
        match self {
            InputValue::Bool(value) => InputValue::Bool(*value),
            InputValue::Number(text) => InputValue::Number(convert(text)),
            InputValue::Text(text) => InputValue::Text(convert(text)),
        }
    }
}

/// The inputs that a client has left out. A rule that needs one fails on a [strict](Live::is_strict) version. The
/// default is for Cairn's own evaluations, which take the request's values as they are.
#[derive(Debug, Clone, Copy, Default)]
pub struct Omitted {
    /// The request's seed was chosen for the client, so the result has it.
    pub seed: bool,
    pub player: bool,
    pub pity: bool,
    /// The counters that the request does not name. Otherwise they are 0.
    pub counters: bool,
}

impl Omitted {
    /// Supplies the pity and the counters of a new player, as `cairn eval` and `cairn roll` do.
    pub fn supply_state(&mut self) {
        (self.pity, self.counters) = (false, false);
    }
}

/// A request to evaluate one game event. `S` is the string type of its context.
#[derive(Debug, Clone, Default)]
pub struct EvalRequest<S = String> {
    /// The trigger's name. Optional if `rule` is set.
    pub trigger: Option<String>,
    /// Restricts the result to this rule.
    pub rule: Option<String>,
    /// All of the trigger's fields.
    pub context: BTreeMap<S, InputValue<S>>,
    /// Seed for all random draws.
    pub seed: u64,
    /// Replaces `seed` for the draws of loot tables.
    pub loot_seed: Option<u64>,
    pub player: u64,
    pub location: Location,
    /// Milliseconds since the Unix epoch. Defaults to this host's current time.
    pub now_ms: Option<i64>,
    /// Counters maintained by the caller.
    pub counters: BTreeMap<String, u64>,
    /// Overrides of whether timers are active. Omitted timers follow their schedule at `now_ms`.
    pub active: BTreeMap<String, bool>,
    /// The player's pity counters.
    pub pity: PityMap,
    pub omitted: Omitted,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evaluated<'a> {
    /// The seed of the loot, if the client omitted it.
    pub seed: Option<u64>,
    /// Rules that fired, in order.
    pub fired: Vec<&'a str>,
    /// Requested rules that are disabled by a kill switch.
    pub disabled: Vec<&'a str>,
    /// The outcomes of the rules that fired.
    pub outcomes: Vec<Outcome<'a>>,
    /// The updated pity counters, for the caller to store.
    pub pity: PityMap,
    /// Supplied pity counters that this version does not define.
    pub unknown_pity: Vec<UnknownPity>,
}

/// One outcome of a rule that fired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome<'a> {
    pub rule: &'a str,
    /// The outcome's label.
    pub name: &'a str,
    pub audience: Audience,
    /// The drops, if the outcome rolls a table.
    pub loot: Vec<ItemDrop>,
    /// The payload fields, in declaration order.
    pub payload: Vec<(&'a str, Value)>,
}

/// The state that the requests of one batch on one version share.
#[derive(Default)]
pub(super) struct Scratch {
    pub(super) outcome: cairn_sdk::Outcome,
    /// The last request's context. It also caches which timers are active.
    context: Option<(On, Context)>,
    hints: Hints,
    /// Whether the caller discards the results of the rules whose inputs are omitted.
    is_tolerant: bool,
}

/// The result of a trigger, with the error of each rule that lacks an input. The results of those rules are wrong.
pub type Partial<'a> = (Evaluated<'a>, BTreeMap<&'a str, EvalError>);

impl Live {
    /// Evaluates a batch on one version. Returns one result per request, in order.
    pub fn evaluate(&self, requests: &[EvalRequest]) -> Vec<Result<Evaluated<'_>, EvalError>> {
        self.evaluate_with(Caller::Game, requests, |evaluated| evaluated)
    }

    /// Evaluates a timer that this agent fires.
    pub fn fire(&self, request: EvalRequest) -> Option<Result<Evaluated<'_>, EvalError>> {
        self.evaluate_with(Caller::Timer, &[request], |evaluated| evaluated).pop()
    }

    /// Evaluates a trigger for a client that may want only some of its rules, so their omissions count as no errors.
    pub fn evaluate_partial(
        &self,
        mut request: EvalRequest,
    ) -> Option<Result<Partial<'_>, EvalError>> {
        let scratch = Scratch { is_tolerant: true, ..Scratch::default() };
        let batch = std::slice::from_ref(&request);
        let evaluated = self.evaluate_in(scratch, Caller::Bulk, batch, |one| one).pop()?;
        let (on, needs) =
            (self.find_trigger(request.trigger.as_ref()?)?, self.loaded.version().needs());
        let doubtful =
            self.rules().filter(|(at, ..)| !needs.of_rule(*at).without_defaults().is_empty());
        let errors = self.loaded.with_sandbox(self.default_scope(), self.kills(), |evaluator| {
            let mut scratch = Scratch::default();
            let errors = doubtful.filter(|(_, of, _)| *of == on && self.is_strict);
            let errors = errors.filter_map(|(_, _, name)| {
                request.rule = Some(name.to_owned());
                Some((name, self.evaluate_one(&request, evaluator, &mut scratch).err()?))
            });
            errors.collect()
        });
        let errors = errors.map_err(|error| EvalError::from_sdk(&error));
        Some(evaluated.and_then(|evaluated| Ok((evaluated, errors?))))
    }

    /// Like [`Live::evaluate`], but passes each result to `finish` immediately. If `finish` encodes the
    /// result, the next evaluation reuses its memory. Time spent in `finish` does not count as evaluation
    /// time.
    pub fn evaluate_with<'a, S: Borrow<str> + Ord, T>(
        &'a self,
        caller: Caller,
        requests: &[EvalRequest<S>],
        finish: impl FnMut(Evaluated<'a>) -> T,
    ) -> Vec<Result<T, EvalError>> {
        self.evaluate_in(Scratch::default(), caller, requests, finish)
    }

    fn evaluate_in<'a, S: Borrow<str> + Ord, T>(
        &'a self,
        mut scratch: Scratch,
        caller: Caller,
        requests: &[EvalRequest<S>],
        mut finish: impl FnMut(Evaluated<'a>) -> T,
    ) -> Vec<Result<T, EvalError>> {
        let (started, mut finishing) = (Instant::now(), Duration::ZERO);
        // Group by location, so that the sandbox switches scope once per location.
        let mut order: Vec<usize> = (0..requests.len()).collect();
        order.sort_by_key(|at| requests.get(*at).map(|request| &request.location));
        let batch = self.with_metering(self.default_scope(), caller, |evaluator| {
            let mut results: Vec<_> = requests.iter().map(|_| None).collect();
            for at in order {
                if let (Some(one), Some(slot)) = (requests.get(at), results.get_mut(at)) {
                    let result = self.evaluate_one(one, evaluator, &mut scratch);
                    let evaluated = Instant::now();
                    *slot = Some(result.map(&mut finish));
                    finishing += evaluated.elapsed();
                }
            }
            results
        });
        let elapsed = started.elapsed().saturating_sub(finishing);
        self.latency.observe(elapsed.as_secs_f64());
        let results: Vec<_> = match batch {
            Ok(results) => results.into_iter().flatten().collect(),
            Err(error) => requests.iter().map(|_| Err(EvalError::from_sdk(&error))).collect(),
        };
        self.metrics.record_latency(results.len(), elapsed);
        for (request, slot) in requests.iter().zip(&results) {
            if let Err(error) = slot {
                self.count_error(
                    request.trigger.as_deref().and_then(|name| self.find_trigger(name)),
                    error,
                );
            }
        }
        results
    }

    pub(super) fn evaluate_one<S: Borrow<str> + Ord>(
        &self,
        request: &EvalRequest<S>,
        evaluator: &mut Evaluator,
        Scratch { outcome, context, hints, is_tolerant }: &mut Scratch,
    ) -> Result<Evaluated<'_>, EvalError> {
        let (on, only_rule) = self.resolve_trigger(hints, request)?;
        let (mut pity, unknown_pity) = self.load_pity(hints, &request.pity)?;
        let context = match context {
            Some((last, context)) if *last == on => context.restart(),
            other => &mut other.insert((on, self.new_context(on)?)).1,
        };
        self.fill(hints, (on, context), request, &|_| true)?;
        context.restrict(only_rule);
        if *is_tolerant {
            context.tolerate_omissions(true);
        }
        let scope = self.scope(&request.location)?;
        evaluator.relocate_exactly(&scope);
        evaluator.eval(context, outcome).map_err(|error| EvalError::from_sdk(&error))?;
        let version = self.loaded.version();
        // Names are borrowed from the version, because `outcome` is reused for the next request.
        let selected = |(fragment, rule): (u16, u16)| {
            let meta = version.fragments().get(usize::from(fragment))?;
            meta.rules
                .get(usize::from(rule))
                .filter(|_| only_rule.is_none_or(|only| only == (fragment, rule)))
        };
        let [fired, disabled] = [outcome.fired_raw(), outcome.off_raw()].map(|rules| {
            rules.iter().filter_map(|at| Some(selected(*at)?.name.as_str())).collect()
        });
        let mut outcomes = Vec::new();
        for emitted in outcome.emitted(version) {
            let (fragment, rule, index) = emitted.place;
            let Some(rule) = selected((fragment, rule)) else { continue };
            let Some(declared) = rule.outcomes.get(usize::from(index)) else { continue };
            let mut drops = Vec::new();
            if let Some(loot) = emitted.loot {
                let loot = LootRequest { seed: request.loot_seed.unwrap_or(loot.seed), ..loot };
                let rolled = version.roll_request(&loot, &mut pity, &mut drops);
                rolled.map_err(|error| EvalError::from_sdk(&error))?;
                drops.iter().for_each(|drop| self.count_drop(drop));
            }
            outcomes.push(Outcome {
                rule: &rule.name,
                name: &declared.name,
                audience: emitted.audience,
                loot: drops.iter().map(ItemDrop::of).collect(),
                payload: (declared.payload.iter().zip(emitted.payload()))
                    .map(|(field, (_, value))| (field.name.as_str(), value))
                    .collect(),
            });
        }
        let pity = self.export_pity(&pity, &request.pity);
        let seed = request.omitted.seed.then(|| request.loot_seed.unwrap_or(request.seed));
        Ok(Evaluated { seed, fired, disabled, outcomes, pity, unknown_pity })
    }

    /// Returns each rule's fragment and index, its trigger or timer, and its name.
    fn rules(&self) -> impl Iterator<Item = ((u16, u16), On, &str)> + Clone {
        self.fragments().iter().zip(0..).flat_map(|(meta, fragment)| {
            let rules = meta.rules.iter().zip(0..);
            rules.map(move |(rule, index)| ((fragment, index), meta.on, rule.name.as_str()))
        })
    }

    /// Resolves the trigger or timer of a request, and its rule.
    fn resolve_trigger<S>(
        &self,
        hints: &Hints,
        request: &EvalRequest<S>,
    ) -> Result<(On, Option<(u16, u16)>), EvalError> {
        let rule = request.rule.as_deref().map(|name| {
            self.rules().find(|(_, _, known)| *known == name).ok_or_else(|| {
                let known = self.rules().map(|(_, _, known)| known);
                EvalError::unknown(hints, "unknown-rule", "rule", name, known).at(".rule")
            })
        });
        let rule = rule.transpose()?;
        let on = match (&request.trigger, rule) {
            (Some(name), _) => self.trigger(hints, name)?,
            (None, Some((_, on, _))) => on,
            (None, None) => return Err(EvalError::missing_trigger()),
        };
        Ok((on, rule.map(|(at, ..)| at)))
    }

    /// Looks up a trigger by name. Timers are named `timer.<name>`, as in rule sources.
    pub(super) fn find_trigger(&self, name: &str) -> Option<On> {
        match name.strip_prefix("timer.") {
            Some(timer) => self.loaded.version().timer(timer).ok(),
            None => self.loaded.version().trigger(name).ok(),
        }
    }

    pub(super) fn trigger(&self, hints: &Hints, name: &str) -> Result<On, EvalError> {
        let image = self.image();
        self.find_trigger(name).ok_or_else(|| {
            let triggers = 0..u16::try_from(image.trigger_count()).unwrap_or(u16::MAX);
            let known = triggers.filter_map(|at| image.trigger(at)).map(|trigger| trigger.name);
            EvalError::unknown(hints, "unknown-trigger", "trigger", name, known).at(".trigger")
        })
    }
}

/// Milliseconds since the Unix epoch: the default time of an evaluation.
pub fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
