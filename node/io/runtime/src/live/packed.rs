//! Evaluation of the socket protocol's requests.

use std::sync::Arc;
use std::time::Instant;

use cairn_sdk::Scope;
use cairn_sdk::socket::frame::Writer;
use cairn_sdk::socket::{Inputs, Packed};
use cairn_types::problem::Problem;

use super::Live;
use super::error::EvalError;
use super::traffic::Caller;

/// Evaluates repeatedly on one version and scope, reusing allocations between requests.
pub struct EvalSession {
    live: Arc<Live>,
    scope: Scope,
    inputs: Inputs,
}

impl EvalSession {
    pub fn new(live: Arc<Live>, scope: Scope) -> EvalSession {
        let inputs = Inputs::new(live.loaded.version()).tolerating(!live.is_strict);
        EvalSession { live, scope, inputs }
    }

    pub fn live(&self) -> &Arc<Live> {
        &self.live
    }

    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Evaluates the requests in order.
    pub fn evaluate(
        &mut self,
        batch: &[Packed<'_>],
        writer: &mut Writer<'_>,
        problem_of: fn(&EvalError) -> Problem,
    ) {
        let started = Instant::now();
        let EvalSession { live, scope, inputs } = self;
        let fail = |writer: &mut Writer<'_>, input: &Packed<'_>, cause: EvalError| {
            live.count_error(input.on, &cause);
            writer.fail(&problem_of(&cause));
        };
        let pooled = live.with_metering(scope, Caller::Game, |evaluator| {
            for input in batch {
                let result =
                    inputs.evaluate(evaluator, input, writer, |drop| live.count_drop(drop));
                if let Err(error) = result {
                    fail(writer, input, to_eval_error(&error));
                }
            }
        });
        if let Err(error) = pooled {
            batch.iter().for_each(|input| fail(writer, input, EvalError::from_sdk(&error)));
        }
        let elapsed = started.elapsed();
        live.latency.observe(elapsed.as_secs_f64());
        live.metrics.record_latency(batch.len(), elapsed);
    }

    /// See [`Inputs::roll`].
    ///
    /// # Errors
    /// Fails if the table is unknown or the context is invalid.
    pub fn roll(
        &mut self,
        roll: (&str, u32),
        input: &Packed<'_>,
        outbox: &mut Vec<u8>,
    ) -> Result<(), EvalError> {
        let EvalSession { live, scope, inputs } = self;
        let rolled = live.with_metering(scope, Caller::Game, |evaluator| {
            let response = (outbox, live.staleness_ms());
            inputs.roll(evaluator, roll, input, response, |drop| live.count_drop(drop))
        });
        rolled.and_then(|rolled| rolled).map_err(|error| to_eval_error(&error))
    }
}

fn to_eval_error(error: &cairn_sdk::Error) -> EvalError {
    match error {
        cairn_sdk::Error::Pity(cause) => EvalError::from_pity(cause),
        other => EvalError::from_sdk(other),
    }
}
