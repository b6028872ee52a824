//! Evaluation of binary contexts, in the layout that generated code uses.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use cairn_bundle::context::ContextView;
use cairn_bundle::ir::On;
use cairn_bundle::loot::Drop;
use cairn_sdk::{Context, Decision, Emission, Evaluator, Pity, Scope, Version};

use super::Live;
use super::error::EvalError;
use super::traffic::Caller;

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

/// Receives a batch's results as they are produced, with items identified by their index in the version. Each
/// result is [`ResultSink::begin`], its outcomes and [`ResultSink::end`], unless [`ResultSink::fail`] aborts it.
pub trait ResultSink {
    fn begin(&mut self, decision: &Decision<'_>);
    fn add_outcome(&mut self, emission: Emission<'_>);
    /// Adds a loot drop to the last outcome.
    fn add_drop(&mut self, drop: Drop<'_>);
    /// Ends the result with the updated pity counters, by slot. They are empty if none were supplied and
    /// nothing was rolled.
    fn end(&mut self, misses: &[u32]);
    /// Replaces the partial result with an error.
    fn fail(&mut self, error: &EvalError);
}

/// Evaluates repeatedly on one version and scope, reusing allocations between requests.
pub struct EvalSession {
    live: Arc<Live>,
    scope: Scope,
    contexts: BTreeMap<On, Context>,
    pity: Pity,
    /// Whether `pity` may hold nonzero counters.
    has_pity: bool,
}

impl EvalSession {
    pub fn new(live: Arc<Live>, scope: Scope) -> EvalSession {
        let pity = Pity::new(live.loaded.version());
        EvalSession { live, scope, contexts: BTreeMap::new(), pity, has_pity: false }
    }

    pub fn live(&self) -> &Arc<Live> {
        &self.live
    }

    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// Evaluates the requests in order.
    pub fn evaluate(&mut self, batch: &[Packed<'_>], sink: &mut impl ResultSink) {
        let started = Instant::now();
        let EvalSession { live, scope, contexts, pity, has_pity } = self;
        let version = live.loaded.version();
        let fail = |sink: &mut _, input: &Packed<'_>, cause: EvalError| {
            live.count_error(input.on, &cause);
            ResultSink::fail(sink, &cause);
        };
        let pooled = live.with_metering(scope, Caller::Game, |evaluator| {
            for input in batch {
                let result = restore_pity(pity, has_pity, version, input).and_then(|()| {
                    let decision = evaluator.decide(context(contexts, version, input)?)?;
                    sink.begin(&decision);
                    decision.emit(
                        #[inline(always)]
                        |emission| {
                            sink.add_outcome(emission);
                            *has_pity |= emission.has_loot();
                            emission.roll(version, pity, |drop| {
                                live.count_drop(&drop);
                                sink.add_drop(drop);
                            })
                        },
                    )
                });
                match result {
                    Ok(()) => sink.end(if *has_pity { pity.counts() } else { &[] }),
                    Err(error) => fail(sink, input, to_eval_error(&error)),
                }
            }
        });
        if let Err(error) = pooled {
            batch.iter().for_each(|input| fail(sink, input, EvalError::from_sdk(&error)));
        }
        let elapsed = started.elapsed();
        live.latency.observe(elapsed.as_secs_f64());
        live.metrics.record_latency(batch.len(), elapsed);
    }

    /// Rolls a table by id or name, and passes the drops and updated pity counters to the callback.
    /// Conditional entries are evaluated against the context, and excluded if there is none.
    ///
    /// # Errors
    /// Fails if the table is unknown or the context is invalid.
    pub fn roll<T>(
        &mut self,
        table: &str,
        count: u32,
        input: &Packed<'_>,
        finish: impl FnOnce(&[Drop<'_>], &[u32]) -> T,
    ) -> Result<T, EvalError> {
        let EvalSession { live, scope, contexts, pity, has_pity, .. } = self;
        let version = live.loaded.version();
        let rolled = live.loaded.with_sandbox(scope, live.kills(), |evaluator: &mut Evaluator| {
            restore_pity(pity, has_pity, version, input)?;
            *has_pity = true;
            let mut drops = Vec::new();
            if input.on.is_none() {
                let seed = ContextView::new(input.context, 0).map_or(0, |view| view.seed());
                version.roll_table(version.table(table)?, seed, count, pity, &mut drops)?;
            } else {
                let context = context(contexts, version, input)?;
                let request = evaluator.request(context, table, count)?;
                version.roll_request(&request, pity, &mut drops)?;
            }
            drops.iter().for_each(|drop| live.count_drop(drop));
            Ok::<T, cairn_sdk::Error>(finish(&drops, pity.counts()))
        });
        rolled.and_then(|rolled| rolled).map_err(|error| to_eval_error(&error))
    }
}

/// Loads the request's pity counters, ignoring any that this version does not define.
#[inline]
fn restore_pity(
    pity: &mut Pity,
    has_pity: &mut bool,
    version: &Version,
    input: &Packed<'_>,
) -> cairn_sdk::Result<()> {
    // Clearing is linear in the number of counters, and most evaluations use none.
    if std::mem::replace(has_pity, !input.pity.is_empty()) {
        pity.clear();
    }
    if *has_pity {
        pity.restore(version, input.pity.iter().copied())?;
    }
    Ok(())
}

fn to_eval_error(error: &cairn_sdk::Error) -> EvalError {
    match error {
        cairn_sdk::Error::Pity(cause) => EvalError::from_pity(cause),
        other => EvalError::from_sdk(other),
    }
}

/// Loads the request into the cached context for its trigger or timer.
#[inline]
fn context<'a>(
    contexts: &'a mut BTreeMap<On, Context>,
    version: &Arc<Version>,
    input: &Packed<'_>,
) -> cairn_sdk::Result<&'a Context> {
    use std::collections::btree_map::Entry;
    // A roll without a trigger never gets here. An evaluation without one fails on the invalid index.
    let on = input.on.unwrap_or(On::Trigger(u16::MAX));
    let context = match contexts.entry(on) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(free) => free.insert(Context::new(version, on)?),
    };
    context.load(input.context)?;
    Ok(context)
}
