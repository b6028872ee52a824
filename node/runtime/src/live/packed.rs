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

/// One evaluation or roll. Whoever asks answers for nothing: every byte is checked.
#[derive(Debug)]
pub struct Packed<'a> {
    /// What happened; `None` for a roll that asks no condition.
    pub on: Option<On>,
    /// See [`cairn_bundle::layout`].
    pub context: &'a [u8],
    /// Table, entry and misses of the player.
    pub pity: Vec<(&'a str, &'a str, u64)>,
}

/// Takes the answers of a batch as they are made, by index in the version: for each one [`Answers::begin`], its
/// outcomes and [`Answers::end`], or at any point [`Answers::refuse`].
pub trait Answers {
    /// The rules have decided.
    fn begin(&mut self, decision: &Decision<'_>);
    /// One outcome of a rule that fired.
    fn emitted(&mut self, emission: Emission<'_>);
    /// Something fell for the last outcome.
    fn fell(&mut self, drop: Drop<'_>);
    /// What the player has missed now, by slot; empty where nobody asked and nothing was rolled.
    fn end(&mut self, misses: &[u32]);
    /// In place of all that was told of this answer.
    fn refuse(&mut self, why: &EvalError);
}

/// Somebody who asks again and again on one version, at one place: what is kept in between is what
/// would be allocated each time.
pub struct Caller {
    live: Arc<Live>,
    scope: Scope,
    contexts: BTreeMap<On, Context>,
    pity: Pity,
    /// Whether `pity` holds anything.
    is_counting: bool,
}

impl Caller {
    /// Nothing is kept yet.
    pub fn new(live: Arc<Live>, scope: Scope) -> Caller {
        let pity = Pity::new(live.loaded.version());
        Caller { live, scope, contexts: BTreeMap::new(), pity, is_counting: false }
    }

    /// What is asked.
    pub fn live(&self) -> &Arc<Live> {
        &self.live
    }

    /// Evaluates one after the other.
    pub fn evaluate(&mut self, asked: &[Packed<'_>], answers: &mut impl Answers) {
        let began = Instant::now();
        let Caller { live, scope, contexts, pity, is_counting } = self;
        let version = live.loaded.version();
        let refuse = |answers: &mut _, one: &Packed<'_>, why: EvalError| {
            live.count_error(one.on, &why);
            Answers::refuse(answers, &why);
        };
        let ran = live.counting(scope, |evaluator| {
            for one in asked {
                let made = restored(pity, is_counting, version, one).and_then(|()| {
                    let decision = evaluator.decide(context(contexts, version, one)?)?;
                    answers.begin(&decision);
                    decision.emit(
                        #[inline(always)]
                        |emission| {
                            answers.emitted(emission);
                            *is_counting |= emission.has_loot();
                            emission.roll(version, pity, |drop| {
                                live.count_drop(&drop);
                                answers.fell(drop);
                            })
                        },
                    )
                });
                match made {
                    Ok(()) => answers.end(if *is_counting { pity.counts() } else { &[] }),
                    Err(error) => refuse(answers, one, refused(&error)),
                }
            }
        });
        if let Err(error) = ran {
            asked.iter().for_each(|one| refuse(answers, one, EvalError::from_sdk(&error)));
        }
        let took = began.elapsed();
        live.latency.observe(took.as_secs_f64());
        live.figures.timed(asked.len(), took);
    }

    /// Rolls a table by what the game calls it or by its name: what fell, and the player's misses after
    /// it. Entries with conditions take part as the context decides, and are left out without one.
    ///
    /// # Errors
    /// The table is not known, or the context does not fit.
    pub fn roll<T>(
        &mut self,
        table: &str,
        count: u32,
        one: &Packed<'_>,
        tell: impl FnOnce(&[Drop<'_>], &[u32]) -> T,
    ) -> Result<T, EvalError> {
        let Caller { live, scope, contexts, pity, is_counting, .. } = self;
        let version = live.loaded.version();
        let rolled = live.loaded.with(scope, live.kills(), |evaluator: &mut Evaluator| {
            restored(pity, is_counting, version, one)?;
            *is_counting = true;
            let mut drops = Vec::new();
            if one.on.is_none() {
                let seed = ContextView::new(one.context, 0).map_or(0, |view| view.seed());
                version.roll_table(version.table(table)?, seed, count, pity, &mut drops)?;
            } else {
                let context = context(contexts, version, one)?;
                let request = evaluator.request(context, table, count)?;
                version.roll_request(&request, pity, &mut drops)?;
            }
            drops.iter().for_each(|drop| live.count_drop(drop));
            Ok::<T, cairn_sdk::Error>(tell(&drops, pity.counts()))
        });
        rolled.and_then(|rolled| rolled).map_err(|error| refused(&error))
    }
}

/// What the player has missed so far. What this version does not know of it stays with the caller.
#[inline]
fn restored(
    pity: &mut Pity,
    is_counting: &mut bool,
    version: &Version,
    one: &Packed<'_>,
) -> cairn_sdk::Result<()> {
    // Linear in the version's pities, of which most evaluations want none.
    if std::mem::replace(is_counting, !one.pity.is_empty()) {
        pity.clear();
    }
    if *is_counting {
        pity.restore(version, one.pity.iter().copied())?;
    }
    Ok(())
}

fn refused(error: &cairn_sdk::Error) -> EvalError {
    match error {
        cairn_sdk::Error::Pity(why) => EvalError::from_pity(why),
        other => EvalError::from_sdk(other),
    }
}

/// The context of a trigger or timer, filled.
#[inline]
fn context<'a>(
    contexts: &'a mut BTreeMap<On, Context>,
    version: &Arc<Version>,
    one: &Packed<'_>,
) -> cairn_sdk::Result<&'a Context> {
    use std::collections::btree_map::Entry;
    // A roll without a trigger never comes here; an evaluation without one has no index that fits.
    let on = one.on.unwrap_or(On::Trigger(u16::MAX));
    let context = match contexts.entry(on) {
        Entry::Occupied(known) => known.into_mut(),
        Entry::Vacant(free) => free.insert(Context::new(version, on)?),
    };
    context.load(one.context)?;
    Ok(context)
}
