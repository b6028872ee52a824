//! Batch evaluation: many requests on one sandbox, each succeeding or failing independently.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cairn_bundle::ir::{Audience, On, Slot, Type};
use cairn_bundle::value::{self, ValueError};
use cairn_sdk::{Context, Evaluator, Value};
use cairn_types::evaluate::PityMap;
use cairn_types::number::strip_zero_fraction;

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
    pub player: u64,
    /// The id for audiences and experiments, if it is not `player`.
    pub audience_id: Option<u64>,
    pub location: Location,
    /// Milliseconds since the Unix epoch. Defaults to this host's current time.
    pub now_ms: Option<i64>,
    /// Counters maintained by the caller. Omitted counters are 0.
    pub counters: BTreeMap<String, u64>,
    /// Overrides of whether timers are active. Omitted timers follow their schedule at `now_ms`.
    pub active: BTreeMap<String, bool>,
    /// The player's pity counters.
    pub pity: PityMap,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evaluated<'a> {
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
}

impl Live {
    /// Evaluates a batch on one version. Returns one result per request, in order.
    pub fn evaluate(&self, requests: &[EvalRequest]) -> Vec<Result<Evaluated<'_>, EvalError>> {
        self.evaluate_with(requests, |evaluated| evaluated)
    }

    /// Evaluates a timer that this agent fires.
    pub fn fire(&self, request: EvalRequest) -> Option<Result<Evaluated<'_>, EvalError>> {
        self.evaluate_for(Caller::Timer, &[request], |evaluated| evaluated).pop()
    }

    /// Like [`Live::evaluate`], but passes each result to `finish` immediately. If `finish` encodes the
    /// result, the next evaluation reuses its memory. Time spent in `finish` does not count as evaluation
    /// time.
    pub fn evaluate_with<'a, S: Borrow<str> + Ord, T>(
        &'a self,
        requests: &[EvalRequest<S>],
        finish: impl Fn(Evaluated<'a>) -> T,
    ) -> Vec<Result<T, EvalError>> {
        self.evaluate_for(Caller::Game, requests, finish)
    }

    fn evaluate_for<'a, S: Borrow<str> + Ord, T>(
        &'a self,
        caller: Caller,
        requests: &[EvalRequest<S>],
        finish: impl Fn(Evaluated<'a>) -> T,
    ) -> Vec<Result<T, EvalError>> {
        let (started, mut finishing) = (Instant::now(), Duration::ZERO);
        // Group by location, so that the sandbox switches scope once per location.
        let mut order: Vec<usize> = (0..requests.len()).collect();
        order.sort_by_key(|at| requests.get(*at).map(|request| &request.location));
        let batch = self.with_metering(self.default_scope(), caller, |evaluator| {
            let mut scratch = Scratch::default();
            let mut results: Vec<_> = requests.iter().map(|_| None).collect();
            for at in order {
                if let (Some(one), Some(slot)) = (requests.get(at), results.get_mut(at)) {
                    let result = self.evaluate_one(one, evaluator, &mut scratch);
                    let evaluated = Instant::now();
                    *slot = Some(result.map(&finish));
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
        Scratch { outcome, context, hints }: &mut Scratch,
    ) -> Result<Evaluated<'_>, EvalError> {
        let on = self.resolve_trigger(hints, request)?;
        let (mut pity, unknown_pity) = self.load_pity(hints, &request.pity)?;
        let context = match context {
            Some((last, context)) if *last == on => {
                context.clear();
                context
            }
            other => &mut other.insert((on, self.new_context(on)?)).1,
        };
        self.fill(hints, (on, context), request, &|_| true)?;
        let scope = self.scope(&request.location)?;
        evaluator.relocate(&scope);
        evaluator.eval(context, outcome).map_err(|error| EvalError::from_sdk(&error))?;
        let version = self.loaded.version();
        // Names are borrowed from the version, because `outcome` is reused for the next request.
        let selected = |(fragment, rule): (u16, u16)| {
            let rule =
                version.fragments().get(usize::from(fragment))?.rules.get(usize::from(rule))?;
            request.rule.as_ref().is_none_or(|selected| *selected == rule.name).then_some(rule)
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
            if let Some(loot) = &emitted.loot {
                let rolled = version.roll_request(loot, &mut pity, &mut drops);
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
        Ok(Evaluated { fired, disabled, outcomes, pity, unknown_pity })
    }

    /// Resolves the trigger or timer of a request.
    fn resolve_trigger<S>(&self, hints: &Hints, request: &EvalRequest<S>) -> Result<On, EvalError> {
        let version = self.loaded.version();
        let of_rule = match &request.rule {
            None => None,
            Some(name) => {
                let rules = version
                    .fragments()
                    .iter()
                    .flat_map(|meta| meta.rules.iter().map(move |rule| (meta, rule)));
                let found = rules.clone().find(|(_, rule)| rule.name == *name);
                let (meta, _) = found.ok_or_else(|| {
                    let known = rules.map(|(_, rule)| rule.name.as_str());
                    EvalError::unknown(hints, "unknown-rule", "rule", name, known).at(".rule")
                })?;
                Some(meta.on)
            }
        };
        let Some(name) = &request.trigger else {
            return of_rule.ok_or_else(EvalError::missing_trigger);
        };
        self.trigger(hints, name)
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

    fn new_context(&self, on: On) -> Result<Context, EvalError> {
        Context::new(self.loaded.version(), on).map_err(|error| EvalError::from_sdk(&error))
    }

    /// Builds a request's context. Fields for which `reads` is false default to their minimum.
    pub fn partial_context(
        &self,
        on: On,
        request: &EvalRequest,
        reads: &dyn Fn(u16) -> bool,
    ) -> Result<Context, EvalError> {
        let mut context = self.new_context(on)?;
        self.fill(&Hints::default(), (on, &mut context), request, reads)?;
        Ok(context)
    }

    fn fill<S: Borrow<str> + Ord>(
        &self,
        hints: &Hints,
        (on, context): (On, &mut Context),
        request: &EvalRequest<S>,
        reads: &dyn Fn(u16) -> bool,
    ) -> Result<(), EvalError> {
        let from_sdk = |error: cairn_sdk::Error| EvalError::from_sdk(&error);
        let image = self.image();
        context.seed(request.seed).player(request.player).audience_id(request.audience_id);
        // Collect all errors, so that the caller can fix them in one pass.
        let mut errors = Vec::new();
        let fields: Vec<_> = match on {
            On::Trigger(index) => image.fields(index).zip(0_u16..).collect(),
            On::Timer(_) => Vec::new(),
        };
        let mut known_count = 0;
        for (name, input) in &request.context {
            let (name, input): (&str, _) = (name.borrow(), input.map(S::borrow));
            let Some((field, index)) = fields.iter().find(|(field, _)| field.name == name) else {
                let known = fields.iter().map(|(field, _)| field.name);
                errors.push(
                    EvalError::unknown(hints, "unknown-field", "field", name, known)
                        .at(format!(".context.{name}")),
                );
                continue;
            };
            known_count += 1;
            let set = self.to_raw(hints, name, &field.slot, input);
            let set = set.and_then(|raw| context.set(*index, raw).map(drop).map_err(from_sdk));
            errors.extend(set.err());
        }
        if known_count < fields.len() {
            let mut missing = Vec::new();
            for (field, slot) in fields {
                match request.context.contains_key(field.name) {
                    true => {}
                    false if reads(slot) => missing.push(field.name),
                    false => drop(context.set(slot, field.slot.min).map_err(from_sdk)?),
                }
            }
            if !missing.is_empty() {
                errors.push(EvalError::missing(&missing));
            }
        }
        if let Some(errors) = EvalError::merge(errors) {
            return Err(errors);
        }
        for (name, count) in &request.counters {
            let count = i64::try_from(*count).unwrap_or(i64::MAX);
            context.rate_named(name, count).map_err(|_| {
                let counters = 0..u16::try_from(image.counter_count()).unwrap_or(u16::MAX);
                let known = counters.filter_map(|at| image.counter_limit(at)).map(|(name, _)| name);
                EvalError::unknown(hints, "unknown-counter", "counter", name, known)
                    .at(format!(".counters.{name}"))
            })?;
        }
        for (name, active) in &request.active {
            context.active_named(name, *active).map_err(|_| {
                let timers = 0..u16::try_from(image.timer_count()).unwrap_or(u16::MAX);
                let known = timers.filter_map(|at| image.timer_name(at));
                EvalError::unknown(hints, "unknown-timer", "timer", name, known)
                    .at(format!(".active.{name}"))
            })?;
        }
        // Set the time last: it evaluates the schedules of the timers that were not overridden.
        let now_ms = request.now_ms.unwrap_or_else(wall_ms);
        context.now_ms(now_ms).map_err(|error| EvalError::from_sdk(&error).at(".now_ms"))?;
        Ok(())
    }

    /// Converts a caller's value to its field's raw representation, and checks its range.
    fn to_raw(
        &self,
        hints: &Hints,
        name: &str,
        slot: &Slot,
        input: InputValue<&str>,
    ) -> Result<i64, EvalError> {
        let at = |error: EvalError| error.at(format!(".context.{name}"));
        let expected = match slot.ty {
            Type::Bool => "true or false",
            Type::Int => "a whole number",
            Type::Decimal => "a decimal",
            Type::Duration => "a duration such as \"90s\"",
            Type::Instant => {
                "an instant such as \"2026-11-20T20:00:00Z\", or milliseconds since 1970"
            }
            Type::Enum(_) => "the name of an enum value",
            Type::Symbol => "a symbol",
        };
        let text = match (slot.ty, input) {
            (Type::Bool, InputValue::Bool(value)) => return Ok(i64::from(value)),
            // Milliseconds must be unquoted. A quoted number is more likely a year, which would be read as
            // the first seconds of 1970.
            (Type::Instant, InputValue::Text(text)) if text.parse::<i64>().is_ok() => {
                return Err(at(EvalError::wrong_type(name, expected, "a number in quotes")));
            }
            // Many languages have only floats, so accept a zero fraction, and quotes around 64-bit ids.
            (Type::Int | Type::Instant, InputValue::Number(text)) => strip_zero_fraction(text),
            (Type::Int, InputValue::Text(text)) if text.parse::<i64>().is_ok() => text,
            (Type::Decimal, InputValue::Number(text))
            | (Type::Decimal | Type::Duration | Type::Instant, InputValue::Text(text))
            | (Type::Enum(_) | Type::Symbol, InputValue::Text(text)) => text,
            (_, InputValue::Bool(_)) => {
                return Err(at(EvalError::wrong_type(name, expected, "true or false")));
            }
            (_, InputValue::Number(_)) => {
                return Err(at(EvalError::wrong_type(name, expected, "a number")));
            }
            (_, InputValue::Text(_)) => {
                return Err(at(EvalError::wrong_type(name, expected, "a string")));
            }
        };
        let in_range = |raw| value::check(slot, raw, self.image()).map(|()| raw);
        value::parse(slot.ty, text, self.image()).and_then(in_range).map_err(|source| {
            // Report the range in the field's unit. The context would report raw values.
            if let ValueError::OutOfRange { value, min, max } = &source {
                return at(EvalError::out_of_range(name, value, min, max));
            }
            let name = name.to_owned();
            let reason = Box::new(source);
            let invalid = EvalError::from_sdk(&cairn_sdk::Error::Value { name, reason });
            match slot.ty {
                Type::Enum(index) => {
                    let known: Vec<&str> = self.image().enum_values(index).collect();
                    invalid.with_suggestion(hints, text, known)
                }
                _ => invalid,
            }
        })
    }
}

/// Milliseconds since the Unix epoch: the default time of an evaluation.
pub fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
