//! One channel's rules, as one thread of a game reads them.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cairn_bundle::context::ContextView;
use cairn_sdk::{Agent, Context, Error, On, Outcome, Pity, PityError, Reader, Scope, Version};

use crate::abi::{
    cairn_agent, cairn_answer, cairn_backend, cairn_misses, cairn_text, cairn_value, cairn_version,
};
use crate::callers::Callers;
use crate::failure::{Failure, Result};
use crate::{answer, args};

/// Bounds the versions that stay mapped until a change is reported. A stream follows no further ones.
const LEFT_VERSIONS_MAX: usize = 64;

/// The rules of one channel, for one thread of a game. Opened by `cairn_open`, closed by `cairn_close`.
// Locked during each call, so a concurrent call from another thread fails safely.
pub struct cairn_rules(pub(crate) Mutex<Rules>);

pub(crate) struct Rules {
    pub(crate) reader: Reader,
    version: Arc<Version>,
    /// The versions that [`Rules::follow_streams`] has left since the last reported change. The game may still point
    /// into them, and C# caches their texts by address.
    left_versions: Vec<Arc<Version>>,
    /// Whether the game has pinned content since the last reported change. It may have copied it.
    has_pinned: bool,
    /// Whether the game has rolled for a context, and has not ended that. C# and Java then begin a context again
    /// between its result and its rolls, if another has replaced it.
    has_rolled: bool,
    /// One context per trigger for loading the bytes of generated code, created on first use.
    contexts: Vec<Option<Context>>,
    /// The context started by `cairn_begin`.
    current: Option<Context>,
    outcome: Outcome,
    pity: Pity,
    pub(crate) callers: Callers,
}

/// Asserts that a handle can move between threads.
const _: fn() = || {
    fn assert_send<T: Send>() {}
    assert_send::<(Reader, Arc<Version>, Context, Outcome, Pity)>();
};

impl Rules {
    /// `bundle` is the path of a fallback bundle shipped with the game, or empty.
    pub(crate) fn open(
        (state, channel): (&str, &str),
        (zone, shard): (&str, &str),
        bundle: &str,
    ) -> Result<Rules> {
        let nonempty = |name: &str| (!name.is_empty()).then(|| name.to_owned());
        let scope = Scope::new(nonempty(zone).as_deref(), nonempty(shard).as_deref())
            .map_err(|error| Failure::refused(error.to_string()))?;
        let state = Path::new(state);
        #[cfg(windows)]
        crate::resident::pin_library();
        cairn_sdk::name_sdk("libcairn");
        let reader = match bundle {
            "" => Reader::open_at(state, channel, scope)?,
            bundle => {
                Reader::starting_with(Version::shipped(Path::new(bundle), scope)?, state, channel)?
            }
        };
        Rules::new(reader)
    }

    pub(crate) fn new(mut reader: Reader) -> Result<Rules> {
        // Created eagerly, so that the first evaluation does not pay for it.
        reader.evaluator()?;
        let version = reader.pin();
        let mut rules = Rules {
            pity: Pity::new(&version),
            reader,
            version,
            left_versions: Vec::new(),
            has_pinned: false,
            has_rolled: false,
            contexts: Vec::new(),
            current: None,
            outcome: Outcome::new(),
            callers: Callers::default(),
        };
        rules.callers.enter();
        rules.reset();
        Ok(rules)
    }

    /// Follows the reader, whose [`Reader::tick`] or [`Reader::update`] has returned `is_changed`.
    pub(crate) fn follow(&mut self, is_changed: bool) -> bool {
        if !is_changed {
            return false;
        }
        (self.version, self.has_pinned) = (self.reader.pin(), false);
        self.left_versions.clear();
        self.reset();
        true
    }

    /// Updates a service that has only long-lived requests open. The game learns of that only at its next update or
    /// request, so nothing changes while it may hold anything that must agree with the results.
    #[inline]
    pub(crate) fn follow_streams(&mut self) {
        let is_held = self.current.is_some() || self.has_pinned || self.has_rolled;
        if !is_held && self.left_versions.len() < LEFT_VERSIONS_MAX && self.reader.follow_streams()
        {
            self.left_versions.push(std::mem::replace(&mut self.version, self.reader.pin()));
            self.reset();
        }
    }

    /// Discards the state of the previous version.
    fn reset(&mut self) {
        self.callers.current.hold(&self.version);
        self.current = None;
        self.contexts.clear();
        self.contexts.resize_with(self.version.image().trigger_count(), || None);
        self.pity = Pity::new(&self.version);
    }

    pub(crate) fn signal(&mut self, ok: bool, reason: &str) {
        self.reader.signal(ok, reason);
    }

    pub(crate) fn live_version(&mut self) -> cairn_version {
        self.follow_streams();
        let (agent, agent_run, stale) = match self.reader.agent() {
            Agent::Unknown => (cairn_agent::CAIRN_AGENT_UNKNOWN, 0, Duration::ZERO),
            Agent::Running { run, stale } => (cairn_agent::CAIRN_AGENT_RUNNING, run, stale),
            Agent::Gone { run, stale } => (cairn_agent::CAIRN_AGENT_GONE, run, stale),
        };
        self.callers.current.hold(&self.version);
        let [digest, schema] = self.callers.current.hashes.get_or_insert_with(|| {
            [self.version.digest.to_string(), self.version.schema_hash().to_string()]
        });
        cairn_version {
            generation: self.version.generation,
            ruleset: cairn_text::of(&self.version.ruleset),
            version: cairn_text::of(&self.version.version),
            digest: cairn_text::of(digest),
            schema: cairn_text::of(schema),
            agent,
            agent_run,
            stale_ms: u64::try_from(stale.as_millis()).unwrap_or(u64::MAX),
        }
    }

    pub(crate) fn backend(&mut self) -> Result<cairn_backend> {
        let backend = self.reader.evaluator()?.backend();
        self.callers.current.hold(&self.version);
        let backend = self.callers.current.backend.get_or_insert_with(|| backend.clone());
        let reason = cairn_text::of(backend.reason().unwrap_or_default());
        Ok(cairn_backend { name: cairn_text::of(backend.name()), reason })
    }

    /// Returns a parameter's value and variant. Time 0 means the system clock.
    pub(crate) fn param(
        &mut self,
        name: &str,
        player: u64,
        now_ms: i64,
    ) -> Result<(cairn_value, &str)> {
        self.follow_streams();
        self.callers.current.hold(&self.version);
        let known = self.version.typed_param_for(name, player, now_ms)?;
        let known =
            known.and_then(|(index, found)| Some((self.version.image().param(index)?, found)));
        let (param, found) = known.ok_or_else(|| match self.version.content().param(name) {
            Some(param) => Failure::refused(format!(
                "parameter `{name}` has the type {}: pin the version and read it from the content",
                param.def().ty
            )),
            None => self.unknown("parameter", name),
        })?;
        Ok((answer::value(&self.version, param.name, param.slot.ty, found.value), found.variant))
    }

    pub(crate) fn pin(&mut self) -> Arc<Version> {
        self.follow_streams();
        self.has_pinned = true;
        Arc::clone(&self.version)
    }

    fn unknown(&self, kind: &str, name: &str) -> Failure {
        let (ruleset, version) = (&self.version.ruleset, &self.version.version);
        Failure::refused(format!("no {kind} `{name}` in {ruleset} {version}"))
    }

    pub(crate) fn begin(&mut self, on: &str, now_ms: i64, seed: u64, player: u64) -> Result<()> {
        self.callers.begin();
        // A failure leaves no context, so a game that ignores the status cannot evaluate a stale one.
        let mut before = self.current.take();
        let version = Arc::as_ptr(&self.version);
        self.follow_streams();
        before.take_if(|_| Arc::as_ptr(&self.version) != version);
        let on = match on.strip_prefix("timer.") {
            Some(timer) => self.version.timer(timer)?,
            None => self.version.trigger(on)?,
        };
        // Reuses the context unless the trigger differs, because games mostly repeat the same trigger.
        let mut context = match before.filter(|previous| previous.on() == on) {
            Some(previous) => previous,
            None => Context::new(&self.version, on)?,
        };
        context.clear();
        context.seed(seed).player(player).now_ms(now_ms)?;
        self.current = Some(context);
        Ok(())
    }

    pub(crate) fn end(&mut self) {
        (self.current, self.has_rolled) = (None, false);
    }

    pub(crate) fn current(&mut self) -> Result<&mut Context> {
        own_context(&mut self.current, &self.callers)
    }

    /// Evaluates the context started by `cairn_begin`.
    pub(crate) fn eval_current(&mut self) -> Result<cairn_answer> {
        let context = own_context(&mut self.current, &self.callers)?;
        self.callers.finish();
        self.reader.evaluator()?.eval(context, &mut self.outcome)?;
        self.build_result()
    }

    /// Evaluates the bytes of a generated context.
    pub(crate) fn eval(&mut self, bytes: &[u8]) -> Result<cairn_answer> {
        let trigger = ContextView::new(bytes, 0).map_or(0, |view| view.trigger());
        // No version has that many triggers, so creating the context fails.
        let (trigger, mut unknown) = (u16::try_from(trigger).unwrap_or(u16::MAX), None);
        let context = match self.contexts.get_mut(usize::from(trigger)).unwrap_or(&mut unknown) {
            Some(context) => context,
            slot => slot.insert(Context::new(&self.version, On::Trigger(trigger))?),
        };
        self.reader.evaluator()?.eval(context.load(bytes)?, &mut self.outcome)?;
        self.build_result()
    }

    fn build_result(&mut self) -> Result<cairn_answer> {
        self.callers.current.answer.fill(&self.version, &self.outcome, &mut self.pity)?;
        self.callers.current.answer.push_pity(&self.version, &self.pity);
        Ok(self.callers.current.answer.view())
    }

    /// Rolls a table outside any rule. Without `seed`, the current context supplies the seed and decides
    /// conditional entries. With `seed`, conditional entries are excluded.
    pub(crate) fn roll(
        &mut self,
        table: &str,
        count: u32,
        seed: Option<u64>,
    ) -> Result<cairn_answer> {
        let (version, pity) = (&self.version, &mut self.pity);
        match seed {
            Some(seed) => {
                let table = version.table(table)?;
                self.callers
                    .current
                    .answer
                    .roll(|drops| version.roll_table(table, seed, count, pity, drops))?;
            }
            None => {
                let context = own_context(&mut self.current, &self.callers)?;
                self.callers.finish();
                self.has_rolled = true;
                let request = self.reader.evaluator()?.request(context, table, count)?;
                self.callers
                    .current
                    .answer
                    .roll(|drops| version.roll_request(&request, pity, drops))?;
            }
        }
        self.callers.current.answer.push_pity(&self.version, &self.pity);
        Ok(self.callers.current.answer.view())
    }

    /// Loads a player's pity counters, then clears the last result, which `counters` may point into. This is
    /// a separate call so that the borrow ends before the next result is written.
    pub(crate) fn load_misses(&mut self, counters: &[cairn_misses]) -> Result<()> {
        self.follow_streams();
        self.pity.clear();
        let mut unknown = Vec::new();
        for misses in counters {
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
        self.callers.current.hold(&self.version);
        self.callers.current.answer.clear(unknown);
        Ok(())
    }
}

#[inline]
fn own_context<'a>(context: &'a mut Option<Context>, callers: &Callers) -> Result<&'a mut Context> {
    if callers.current.is_displaced {
        return Err(Failure::refused(
            "another thread has begun an evaluation on this handle: open one for each thread",
        ));
    }
    context.as_mut().ok_or_else(no_context)
}

fn no_context() -> Failure {
    Failure::refused(
        "no evaluation was begun on the live version: call cairn_begin, also after a tick that changes it",
    )
}
