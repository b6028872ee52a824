//! Batch evaluation: many requests on one sandbox, each succeeding or failing independently.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use cairn_bundle::ir::{Audience, On, Slot, Type};
use cairn_bundle::value::{self, ValueError};
use cairn_sdk::{Context, Evaluator, Value};
use cairn_types::evaluate::PityMap;
use cairn_types::number::without_zeros;

use super::Live;
use super::error::{EvalError, Hints};
use super::pity::UnknownPity;
use super::place::Place;
use super::roll::Rolled;

/// A value as a caller wrote it, before the field's type is known. Numbers stay text, so that no
/// floating point ever stands between.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Given<S = String> {
    /// `true` or `false`.
    Bool(bool),
    /// A number's exact text.
    Number(S),
    /// Any other text.
    Text(S),
}

impl<S> Given<S> {
    /// The same value with another type of text.
    pub(super) fn map<'a, T>(&'a self, convert: impl FnOnce(&'a S) -> T) -> Given<T> {
        match self {
            Given::Bool(value) => Given::Bool(*value),
            Given::Number(text) => Given::Number(convert(text)),
            Given::Text(text) => Given::Text(convert(text)),
        }
    }
}

/// One thing that happened in a game instance. `S` is the type of the text in its context.
#[derive(Debug, Clone, Default)]
pub struct EvalRequest<S = String> {
    /// What happened. May be left out when `rule` says it.
    pub trigger: Option<String>,
    /// Answer for this rule alone.
    pub rule: Option<String>,
    /// The trigger's fields, all of them.
    pub context: BTreeMap<S, Given<S>>,
    /// Of every draw.
    pub seed: u64,
    /// Whose event it is.
    pub player: u64,
    /// Where it happened.
    pub place: Place,
    /// When, in milliseconds since the Unix epoch. Default: now, by this machine's clock.
    pub now_ms: Option<i64>,
    /// Counters that the caller keeps; the others are 0.
    pub counters: BTreeMap<String, u64>,
    /// Timers that are open, or not; the others follow their schedule at `now_ms`.
    pub active: BTreeMap<String, bool>,
    /// What the player has missed so far, for loot tables with a pity.
    pub pity: PityMap,
}

/// What an evaluation decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Evaluated<'a> {
    /// Rules that fired, in order.
    pub fired: Vec<&'a str>,
    /// Rules that were asked for and are switched off.
    pub off: Vec<&'a str>,
    /// What those that fired emit.
    pub outcomes: Vec<Outcome<'a>>,
    /// What the player has missed now, for the caller to keep.
    pub pity: PityMap,
    /// What was given of misses that this version does not know.
    pub unknown_pity: Vec<UnknownPity>,
}

/// One outcome of a rule that fired.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome<'a> {
    /// The rule.
    pub rule: &'a str,
    /// The outcome's label.
    pub name: &'a str,
    /// Who gets it.
    pub audience: Audience,
    /// What fell, when the outcome rolls a table.
    pub loot: Vec<Rolled>,
    /// Its payload, in declared order.
    pub payload: Vec<(&'a str, Value)>,
}

/// The state that the requests of one batch on one version share.
#[derive(Default)]
pub(super) struct Scratch {
    outcome: cairn_sdk::Outcome,
    /// The last request's context. It also caches which timers are active.
    context: Option<(On, Context)>,
    hints: Hints,
}

impl Live {
    /// Evaluate a batch on one version. One answer per request, in order.
    pub fn evaluate(&self, requests: &[EvalRequest]) -> Vec<Result<Evaluated<'_>, EvalError>> {
        self.evaluate_and(requests, |evaluated| evaluated)
    }

    /// As [`Live::evaluate`], but passes each result to `finish` at once. If that encodes it, the next
    /// evaluation reuses its memory. The time of `finish` does not count as evaluation time.
    pub fn evaluate_and<'a, S: Borrow<str> + Ord, T>(
        &'a self,
        requests: &[EvalRequest<S>],
        finish: impl Fn(Evaluated<'a>) -> T,
    ) -> Vec<Result<T, EvalError>> {
        let (began, mut finishing) = (Instant::now(), Duration::ZERO);
        // Place by place: a sandbox moves once for each, however they are mixed.
        let mut order: Vec<usize> = (0..requests.len()).collect();
        order.sort_by_key(|at| requests.get(*at).map(|request| &request.place));
        let answered = self.counting(self.home(), |evaluator| {
            let mut scratch = Scratch::default();
            let mut answers: Vec<_> = requests.iter().map(|_| None).collect();
            for at in order {
                if let (Some(one), Some(answer)) = (requests.get(at), answers.get_mut(at)) {
                    let result = self.evaluate_one(one, evaluator, &mut scratch);
                    let evaluated = Instant::now();
                    *answer = Some(result.map(&finish));
                    finishing += evaluated.elapsed();
                }
            }
            answers
        });
        let took = began.elapsed().saturating_sub(finishing);
        self.latency.observe(took.as_secs_f64());
        let answers: Vec<_> = match answered {
            Ok(answers) => answers.into_iter().flatten().collect(),
            Err(error) => requests.iter().map(|_| Err(EvalError::from_sdk(&error))).collect(),
        };
        self.figures.timed(answers.len(), took);
        for (request, answer) in requests.iter().zip(&answers) {
            if let Err(error) = answer {
                self.count_error(request.trigger.as_deref().and_then(|name| self.on(name)), error);
            }
        }
        answers
    }

    pub(super) fn evaluate_one<S: Borrow<str> + Ord>(
        &self,
        request: &EvalRequest<S>,
        evaluator: &mut Evaluator,
        Scratch { outcome, context, hints }: &mut Scratch,
    ) -> Result<Evaluated<'_>, EvalError> {
        let on = self.asked_for(hints, request)?;
        let (mut pity, unknown_pity) = self.pity(hints, &request.pity)?;
        let context = match context {
            Some((last, context)) if *last == on => {
                context.clear();
                context
            }
            other => &mut other.insert((on, self.new_context(on)?)).1,
        };
        self.fill(hints, (on, context), request, &|_| true)?;
        let scope = self.scope(&request.place)?;
        evaluator.relocate(&scope);
        evaluator.eval(context, outcome).map_err(|error| EvalError::from_sdk(&error))?;
        let version = self.loaded.version();
        // Names are borrowed from the version, because `outcome` is reused for the next request.
        let wanted = |(fragment, rule): (u16, u16)| {
            let rule =
                version.fragments().get(usize::from(fragment))?.rules.get(usize::from(rule))?;
            request.rule.as_ref().is_none_or(|wanted| *wanted == rule.name).then_some(rule)
        };
        let [fired, off] = [outcome.fired_raw(), outcome.off_raw()]
            .map(|rules| rules.iter().filter_map(|at| Some(wanted(*at)?.name.as_str())).collect());
        let mut outcomes = Vec::new();
        for emitted in outcome.emitted(version) {
            let (fragment, rule, index) = emitted.place;
            let Some(rule) = wanted((fragment, rule)) else { continue };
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
                loot: drops.iter().map(Rolled::of).collect(),
                payload: (declared.payload.iter().zip(emitted.payload()))
                    .map(|(field, (_, value))| (field.name.as_str(), value))
                    .collect(),
            });
        }
        let pity = self.kept(&pity, &request.pity);
        Ok(Evaluated { fired, off, outcomes, pity, unknown_pity })
    }

    /// The trigger or timer that a request is about.
    fn asked_for<S>(&self, hints: &Hints, request: &EvalRequest<S>) -> Result<On, EvalError> {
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
            return of_rule.ok_or_else(EvalError::nothing_asked);
        };
        self.trigger(hints, name)
    }

    /// A trigger by name. A timer's rules are asked for as `timer.<name>`, as they are written.
    pub(super) fn on(&self, name: &str) -> Option<On> {
        match name.strip_prefix("timer.") {
            Some(timer) => self.loaded.version().timer(timer).ok(),
            None => self.loaded.version().trigger(name).ok(),
        }
    }

    pub(super) fn trigger(&self, hints: &Hints, name: &str) -> Result<On, EvalError> {
        let image = self.image();
        self.on(name).ok_or_else(|| {
            let triggers = 0..u16::try_from(image.trigger_count()).unwrap_or(u16::MAX);
            let known = triggers.filter_map(|at| image.trigger(at)).map(|trigger| trigger.name);
            EvalError::unknown(hints, "unknown-trigger", "trigger", name, known).at(".trigger")
        })
    }

    fn new_context(&self, on: On) -> Result<Context, EvalError> {
        Context::new(self.loaded.version(), on).map_err(|error| EvalError::from_sdk(&error))
    }

    /// A request's context. Fields that are not read may be left out: they have their least value then.
    pub fn context_reading(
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
        context.seed(request.seed).player(request.player);
        // All of them: whoever mends a context by hand sees every mistake of it at once.
        let mut wrong = Vec::new();
        let fields: Vec<_> = match on {
            On::Trigger(index) => image.fields(index).zip(0_u16..).collect(),
            On::Timer(_) => Vec::new(),
        };
        let mut known_count = 0;
        for (name, given) in &request.context {
            let (name, given): (&str, _) = (name.borrow(), given.map(S::borrow));
            let Some((field, index)) = fields.iter().find(|(field, _)| field.name == name) else {
                let known = fields.iter().map(|(field, _)| field.name);
                wrong.push(
                    EvalError::unknown(hints, "unknown-field", "field", name, known)
                        .at(format!(".context.{name}")),
                );
                continue;
            };
            known_count += 1;
            let set = self.raw(hints, name, &field.slot, given);
            let set = set.and_then(|raw| context.set(*index, raw).map(drop).map_err(from_sdk));
            wrong.extend(set.err());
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
                wrong.push(EvalError::missing(&missing));
            }
        }
        if let Some(wrong) = EvalError::all(wrong) {
            return Err(wrong);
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
        // Last: schedules are asked for the timers that were left out.
        let now_ms = request.now_ms.unwrap_or_else(wall_ms);
        context.now_ms(now_ms).map_err(|error| EvalError::from_sdk(&error).at(".now_ms"))?;
        Ok(())
    }

    /// A caller's value in its field's representation, within its range.
    fn raw(
        &self,
        hints: &Hints,
        name: &str,
        slot: &Slot,
        given: Given<&str>,
    ) -> Result<i64, EvalError> {
        let at = |error: EvalError| error.at(format!(".context.{name}"));
        let wanted = match slot.ty {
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
        let text = match (slot.ty, given) {
            (Type::Bool, Given::Bool(value)) => return Ok(i64::from(value)),
            // Milliseconds are a number. In quotes a number is more likely a year, which would be
            // taken for the first seconds of 1970.
            (Type::Instant, Given::Text(text)) if text.parse::<i64>().is_ok() => {
                return Err(at(EvalError::kind(name, wanted, "a number in quotes")));
            }
            // Many programs have floats alone, and a 64-bit id fits into none: it stands in quotes.
            (Type::Int | Type::Instant, Given::Number(text)) => without_zeros(text),
            (Type::Int, Given::Text(text)) if text.parse::<i64>().is_ok() => text,
            (Type::Decimal, Given::Number(text))
            | (Type::Decimal | Type::Duration | Type::Instant, Given::Text(text))
            | (Type::Enum(_) | Type::Symbol, Given::Text(text)) => text,
            (_, Given::Bool(_)) => return Err(at(EvalError::kind(name, wanted, "true or false"))),
            (_, Given::Number(_)) => return Err(at(EvalError::kind(name, wanted, "a number"))),
            (_, Given::Text(_)) => return Err(at(EvalError::kind(name, wanted, "a string"))),
        };
        let within = |raw| value::check(slot, raw, self.image()).map(|()| raw);
        value::parse(slot.ty, text, self.image()).and_then(within).map_err(|source| {
            // The context knows the representation alone, which nobody wrote.
            if let ValueError::OutOfRange { value, min, max } = &source {
                return at(EvalError::outside(name, value, min, max));
            }
            let name = name.to_owned();
            let reason = Box::new(source);
            let refused = EvalError::from_sdk(&cairn_sdk::Error::Value { name, reason });
            match slot.ty {
                Type::Enum(of) => {
                    let known: Vec<&str> = self.image().enum_values(of).collect();
                    refused.meant(hints, text, known)
                }
                _ => refused,
            }
        })
    }
}

/// Milliseconds since the Unix epoch: the default time of an evaluation.
pub fn wall_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
