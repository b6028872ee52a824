//! One channel's rules, as one thread of a game reads them.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cairn_bundle::context::ContextView;
use cairn_sdk::{Agent, Context, Error, On, Outcome, Pity, PityError, Reader, Scope, Version};

use crate::abi::{
    cairn_agent, cairn_answer, cairn_backend, cairn_misses, cairn_text, cairn_value, cairn_version,
};
use crate::answer::{self, Answer};
use crate::failure::{Failure, Result};
use crate::given;

/// The rules of one channel, for one thread of a game. Opened by `cairn_open`, closed by `cairn_close`.
// Locked for the length of each call: a second thread is refused, and damages nothing.
pub struct cairn_rules(pub(crate) Mutex<Rules>);

/// What a handle leads to.
pub(crate) struct Rules {
    pub(crate) reader: Reader,
    version: Arc<Version>,
    /// By trigger: what takes over the bytes of generated code, made on first use.
    contexts: Vec<Option<Context>>,
    /// What `cairn_begin` began.
    begun: Option<Context>,
    outcome: Outcome,
    pity: Pity,
    answer: Answer,
    /// Digest and schema for [`cairn_version`], made when somebody asks.
    hashes: Option<[String; 2]>,
}

/// Threads may use one handle after the other.
const _: fn() = || {
    fn moves<T: Send>() {}
    moves::<(Reader, Arc<Version>, Context, Outcome, Pity)>();
};

impl Rules {
    /// `bundle` is a file that the game brings along, or empty.
    pub(crate) fn open(
        (state, channel): (&str, &str),
        (zone, shard): (&str, &str),
        bundle: &str,
    ) -> Result<Rules> {
        let named = |name: &str| (!name.is_empty()).then(|| name.to_owned());
        let scope = Scope::new(named(zone).as_deref(), named(shard).as_deref())
            .map_err(|error| Failure::refused(error.to_string()))?;
        let state = Path::new(state);
        #[cfg(windows)]
        crate::resident::pin_library();
        cairn_sdk::name_sdk("libcairn");
        let mut reader = match bundle {
            "" => Reader::open_at(state, channel, scope)?,
            bundle => {
                Reader::starting_with(Version::shipped(Path::new(bundle), scope)?, state, channel)?
            }
        };
        // Made at once, so that no evaluation waits for it.
        reader.evaluator()?;
        let version = reader.pin();
        let mut rules = Rules {
            pity: Pity::new(&version),
            reader,
            version,
            contexts: Vec::new(),
            begun: None,
            outcome: Outcome::new(),
            answer: Answer::default(),
            hashes: None,
        };
        rules.turn();
        Ok(rules)
    }

    /// Whether another version is live now, or other rules are switched off.
    pub(crate) fn tick(&mut self) -> Result<bool> {
        if !self.reader.tick()? {
            return Ok(false);
        }
        self.version = self.reader.pin();
        self.turn();
        Ok(true)
    }

    /// Leaves behind what belonged to another version.
    fn turn(&mut self) {
        self.answer.clear(Vec::new());
        self.begun = None;
        self.contexts.clear();
        self.contexts.resize_with(self.version.image().trigger_count(), || None);
        self.pity = Pity::new(&self.version);
        self.hashes = None;
    }

    pub(crate) fn signal(&mut self, ok: bool, reason: &str) {
        self.reader.signal(ok, reason);
    }

    pub(crate) fn live(&mut self) -> cairn_version {
        let (agent, agent_run, stale) = match self.reader.agent() {
            Agent::Unknown => (cairn_agent::CAIRN_AGENT_UNKNOWN, 0, Duration::ZERO),
            Agent::Running { run, stale } => (cairn_agent::CAIRN_AGENT_RUNNING, run, stale),
            Agent::Gone { run, stale } => (cairn_agent::CAIRN_AGENT_GONE, run, stale),
        };
        let [digest, schema] = self.hashes.get_or_insert_with(|| {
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
        let reason = cairn_text::of(backend.reason().unwrap_or_default());
        Ok(cairn_backend { name: cairn_text::of(backend.name()), reason })
    }

    pub(crate) fn param(&self, name: &str) -> Result<cairn_value> {
        let image = self.version.image();
        let param = self.version.typed_param_index(name)?.and_then(|index| image.param(index));
        let known = param.and_then(|param| Some((param, self.version.param_raw(param.index)?)));
        let (param, raw) = known.ok_or_else(|| match self.version.content().param(name) {
            Some(param) => Failure::refused(format!(
                "parameter `{name}` has the type {}: pin the version and read it from the content",
                param.def().ty
            )),
            None => self.unknown("parameter", name),
        })?;
        Ok(answer::value(&self.version, param.name, param.slot.ty, raw))
    }

    pub(crate) fn pin(&self) -> Arc<Version> {
        Arc::clone(&self.version)
    }

    fn unknown(&self, what: &str, name: &str) -> Failure {
        let (ruleset, version) = (&self.version.ruleset, &self.version.version);
        Failure::refused(format!("no {what} `{name}` in {ruleset} {version}"))
    }

    pub(crate) fn begin(&mut self, on: &str, now_ms: i64, seed: u64, player: u64) -> Result<()> {
        // When this fails nothing is begun: a game that looks at no status gets no answer to an older question.
        let before = self.begun.take();
        let on = match on.strip_prefix("timer.") {
            Some(timer) => self.version.timer(timer)?,
            None => self.version.trigger(on)?,
        };
        // Made anew for another trigger alone: most games ask the same things again and again.
        let mut context = match before.filter(|begun| begun.on() == on) {
            Some(begun) => begun,
            None => Context::new(&self.version, on)?,
        };
        context.clear();
        context.seed(seed).player(player).now_ms(now_ms)?;
        self.begun = Some(context);
        Ok(())
    }

    pub(crate) fn begun(&mut self) -> Result<&mut Context> {
        self.begun.as_mut().ok_or_else(nothing_begun)
    }

    /// Runs the rules on what was begun.
    pub(crate) fn eval_begun(&mut self) -> Result<cairn_answer> {
        let context = self.begun.as_ref().ok_or_else(nothing_begun)?;
        self.reader.evaluator()?.eval(context, &mut self.outcome)?;
        self.answered()
    }

    /// Runs the rules on the bytes of a context of generated code.
    pub(crate) fn eval(&mut self, bytes: &[u8]) -> Result<cairn_answer> {
        let trigger = ContextView::new(bytes, 0).map_or(0, |view| view.trigger());
        // No version has that many triggers, so creating the context fails.
        let (trigger, mut unknown) = (u16::try_from(trigger).unwrap_or(u16::MAX), None);
        let context = match self.contexts.get_mut(usize::from(trigger)).unwrap_or(&mut unknown) {
            Some(context) => context,
            place => place.insert(Context::new(&self.version, On::Trigger(trigger))?),
        };
        self.reader.evaluator()?.eval(context.load(bytes)?, &mut self.outcome)?;
        self.answered()
    }

    fn answered(&mut self) -> Result<cairn_answer> {
        self.answer.decide(&self.version, &self.outcome, &mut self.pity)?;
        self.answer.keep(&self.version, &self.pity);
        Ok(self.answer.view())
    }

    /// Rolls a table that no rule asks for. Without a seed entries with conditions take part as what was begun
    /// decides, whose seed is taken; else they are left out.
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
                self.answer.roll(|drops| version.roll_table(table, seed, count, pity, drops))?;
            }
            None => {
                let context = self.begun.as_ref().ok_or_else(nothing_begun)?;
                let request = self.reader.evaluator()?.request(context, table, count)?;
                self.answer.roll(|drops| version.roll_request(&request, pity, drops))?;
            }
        }
        self.answer.keep(&self.version, &self.pity);
        Ok(self.answer.view())
    }

    /// Takes over what the game keeps of a player, then forgets the last answer, in which it may lie. A call of
    /// its own, so that nobody holds `given` while the next answer is written there.
    pub(crate) fn take_misses(&mut self, given: &[cairn_misses]) -> Result<()> {
        self.pity.clear();
        let mut unknown = Vec::new();
        for misses in given {
            // SAFETY: The game gives texts that stay as they are during the call.
            let (table, entry, misses) = unsafe { given::misses(misses) }?;
            match self.pity.set(&self.version, table, entry, misses.into()) {
                Ok(_) => {}
                Err(Error::Pity(PityError::NoTable { .. } | PityError::NoEntry { .. })) => {
                    unknown.push((table.to_owned(), entry.to_owned(), misses));
                }
                Err(error) => return Err(error.into()),
            }
        }
        self.answer.clear(unknown);
        Ok(())
    }
}

fn nothing_begun() -> Failure {
    Failure::refused(
        "no evaluation was begun on the live version: call cairn_begin, also after a tick that changes it",
    )
}
