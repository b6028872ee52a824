//! The inputs of an evaluation on one version, and the steps that decide or roll it.

use std::sync::Arc;

use cairn_bundle::context::ContextView;
use cairn_bundle::inputs::{Input, InputSet};
use cairn_sdk::{Context, Error, Evaluator, On, Outcome, Pity, PityError, Version};

use crate::abi::cairn_misses;
use crate::answer::Answer;
use crate::args;
use crate::callers::Caller;
use crate::failure::{Failure, Result};

/// Keeps its buffers, so that it allocates nothing when it is begun again.
pub(crate) struct Evaluation {
    version: Arc<Version>,
    /// One for each trigger, then for each timer, created on first use.
    contexts: Vec<Option<Box<Context>>>,
    /// The index of the context that is begun.
    begun: Option<usize>,
    outcome: Outcome,
    pity: Pity,
    omits_pity: bool,
}

impl Evaluation {
    pub(crate) fn new(version: &Arc<Version>) -> Evaluation {
        Evaluation {
            version: Arc::clone(version),
            contexts: Vec::new(),
            begun: None,
            outcome: Outcome::new(),
            pity: Pity::new(version),
            omits_pity: false,
        }
    }

    #[inline]
    pub(crate) fn is_on(&self, version: &Arc<Version>) -> bool {
        Arc::ptr_eq(&self.version, version)
    }

    #[inline]
    pub(crate) fn is_begun(&self) -> bool {
        self.begun.is_some()
    }

    #[inline]
    pub(crate) fn end(&mut self) {
        self.begun = None;
    }

    /// Begins a trigger or `timer.NAME`, with every input omitted.
    #[inline]
    pub(crate) fn begin(&mut self, on: &str) -> Result<&mut Context> {
        let on = match on.strip_prefix("timer.") {
            Some(timer) => self.version.timer(timer)?,
            None => self.version.trigger(on)?,
        };
        Ok(self.select(on)?.restart())
    }

    /// Begins with the bytes of a generated context.
    #[inline]
    pub(crate) fn load(&mut self, bytes: &[u8]) -> Result<()> {
        let trigger = ContextView::new(bytes, 0).map_or(0, |view| view.trigger());
        // No version has that many triggers, so creating the context fails.
        let trigger = u16::try_from(trigger).unwrap_or(u16::MAX);
        self.select(On::Trigger(trigger))?.load(bytes)?;
        Ok(())
    }

    #[inline(always)]
    fn select(&mut self, on: On) -> Result<&mut Context> {
        let at = match on {
            On::Trigger(index) => usize::from(index),
            On::Timer(index) => self.version.image().trigger_count() + usize::from(index),
        };
        if !matches!(self.contexts.get(at), Some(Some(context)) if context.on() == on) {
            self.add_context(at, on)?;
        }
        self.begun = Some(at);
        self.context()
    }

    #[cold]
    fn add_context(&mut self, at: usize, on: On) -> Result<()> {
        let context = Box::new(Context::new(&self.version, on)?);
        self.contexts.resize_with(self.contexts.len().max(at + 1), || None);
        self.contexts[at] = Some(context);
        Ok(())
    }

    #[inline(always)]
    pub(crate) fn context(&mut self) -> Result<&mut Context> {
        begun_context(&mut self.contexts, self.begun)
    }

    /// Loads a player's pity counters, then clears the last result, which `counters` may point into. This is
    /// a separate call so that the borrow ends before the next result is written.
    #[inline]
    pub(crate) fn load_misses(
        &mut self,
        counters: Option<&[cairn_misses]>,
        caller: &mut Caller,
    ) -> Result<()> {
        self.pity.clear();
        self.omits_pity = counters.is_none();
        let mut unknown = Vec::new();
        for misses in counters.unwrap_or_default() {
            // SAFETY: The strings are valid and unmodified during the call.
            let (table, entry, misses) = unsafe { args::misses(misses) }?;
            match self.pity.set(&self.version, table, entry, misses.into()) {
                Ok(_) => {}
                Err(Error::Pity(PityError::NoTable { .. } | PityError::NoEntry { .. })) => {
                    unknown.push((table.to_owned(), entry.to_owned(), misses));
                }
                Err(error) => return Err(error.into()),
            }
        }
        caller.hold(&self.version);
        caller.answer.clear(unknown);
        Ok(())
    }

    /// Evaluates the rules and rolls their loot. Returns the seed.
    #[inline]
    pub(crate) fn decide(&mut self, evaluator: &mut Evaluator, answer: &mut Answer) -> Result<u64> {
        let context = begun_context(&mut self.contexts, self.begun)?.omit_pity(self.omits_pity);
        evaluator.eval(context, &mut self.outcome)?;
        answer.fill(&self.version, &self.outcome, &mut self.pity)?;
        answer.push_pity(&self.version, &self.pity);
        Ok(self.outcome.seed())
    }

    /// Rolls a table, whose conditional entries the context decides. Returns the seed.
    pub(crate) fn roll(
        &mut self,
        evaluator: &mut Evaluator,
        (table, count): (&str, u32),
        answer: &mut Answer,
    ) -> Result<u64> {
        let context = begun_context(&mut self.contexts, self.begun)?.omit_pity(self.omits_pity);
        let request = evaluator.request(context, table, count)?;
        answer.roll(|drops| self.version.roll_request(&request, &mut self.pity, drops))?;
        answer.push_pity(&self.version, &self.pity);
        Ok(request.seed)
    }

    /// Rolls a table that has no conditional entries.
    pub(crate) fn roll_without_context(
        &mut self,
        (table, count): (&str, u32),
        seed: u64,
        answer: &mut Answer,
    ) -> Result<()> {
        let (version, pity) = (&self.version, &mut self.pity);
        let (table, mut omitted) = (version.table(table)?, InputSet::NONE.with(Input::Context));
        omitted.set(Input::Pity, self.omits_pity);
        answer.roll(|drops| {
            version.roll_without_context(table, (seed, count), omitted, pity, drops)
        })?;
        answer.push_pity(version, pity);
        Ok(())
    }
}

#[inline(always)]
fn begun_context(
    contexts: &mut [Option<Box<Context>>],
    begun: Option<usize>,
) -> Result<&mut Context> {
    begun.and_then(|at| contexts.get_mut(at)?.as_deref_mut()).ok_or_else(not_begun)
}

#[cold]
pub(crate) fn not_begun() -> Failure {
    Failure::refused(
        "the evaluation has not begun: call cairn_evaluation_begin, and check its status",
    )
}
