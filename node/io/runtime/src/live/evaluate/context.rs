//! Converts a request's inputs to the SDK's context.

use std::borrow::Borrow;

use cairn_bundle::ir::{On, Slot, Type};
use cairn_bundle::value::{self, ValueError};
use cairn_sdk::Context;
use cairn_types::number::strip_zero_fraction;

use super::{EvalRequest, InputValue, wall_ms};
use crate::live::Live;
use crate::live::error::{EvalError, Hints};

impl Live {
    pub(super) fn new_context(&self, on: On) -> Result<Context, EvalError> {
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

    /// Sets the inputs of a new or restarted context.
    pub(super) fn fill<S: Borrow<str> + Ord>(
        &self,
        hints: &Hints,
        (on, context): (On, &mut Context),
        request: &EvalRequest<S>,
        reads: &dyn Fn(u16) -> bool,
    ) -> Result<(), EvalError> {
        let from_sdk = |error: cairn_sdk::Error| EvalError::from_sdk(&error);
        let image = self.image();
        let omitted = request.omitted;
        context.seed(request.seed).omit_pity(omitted.pity).tolerate_omissions(!self.is_strict);
        if !omitted.player {
            context.player(request.player);
        }
        if !omitted.counters {
            for counter in (0..=u16::MAX).take(image.counter_count()) {
                context.rate(counter, 0).map_err(from_sdk)?;
            }
        }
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
