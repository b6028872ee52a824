//! One channel's rules, as one thread of a game reads them.

use std::path::Path;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use cairn_sdk::{Agent, Detached, Reader, Scope, Version};

use crate::abi::{cairn_agent, cairn_backend, cairn_text, cairn_value, cairn_version};
use crate::answer;
use crate::callers::Callers;
use crate::evaluation::Evaluation;
use crate::failure::{Failure, Result};

/// Bounds the versions that stay mapped until a change is reported. A stream follows no further ones.
const LEFT_VERSIONS_MAX: usize = 64;

/// The rules of one channel, for one thread of a game. Opened by `cairn_open`, closed by `cairn_close`.
// Locked during each call, so a concurrent call from another thread fails safely.
pub struct cairn_rules(pub(crate) Mutex<Rules>);

pub(crate) struct Rules {
    pub(crate) reader: Reader,
    pub(crate) version: Arc<Version>,
    /// The versions that [`Rules::follow_streams`] has left since the last reported change. The game may still point
    /// into them, and C# caches their texts by address.
    left_versions: Vec<Arc<Version>>,
    /// Whether the game has pinned content since the last reported change. It may have copied it.
    has_pinned: bool,
    /// The evaluation of the calls that have all their inputs as arguments.
    pub(crate) direct: Evaluation,
    /// The evaluation of `cairn_begin`, and the only thread that may continue it.
    pub(crate) begun: Evaluation,
    pub(crate) begun_by: Weak<()>,
    pub(crate) callers: Callers,
}

/// Asserts that a handle and an evaluation can move between threads.
const _: fn() = || {
    fn assert_send<T: Send>() {}
    assert_send::<(Reader, Arc<Version>, Evaluation, Detached)>();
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
            direct: Evaluation::new(&version),
            begun: Evaluation::new(&version),
            begun_by: Weak::new(),
            reader,
            version,
            left_versions: Vec::new(),
            has_pinned: false,
            callers: Callers::default(),
        };
        rules.callers.enter();
        rules.declare_following();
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
        self.declare_following();
        true
    }

    /// Updates a service that has only long-lived requests open. The game learns of that only at its next update or
    /// request, so nothing changes while it may hold anything that must agree with the results.
    #[inline]
    pub(crate) fn follow_streams(&mut self) {
        if self.declare_following() && self.reader.follow_streams() {
            self.left_versions.push(std::mem::replace(&mut self.version, self.reader.pin()));
            self.reset();
        }
    }

    /// Returns whether [`Rules::follow_streams`] may change the version, and declares that to the reader.
    #[inline]
    pub(crate) fn declare_following(&self) -> bool {
        let is_held = self.begun.is_begun() || self.has_pinned;
        let follows = !is_held && self.left_versions.len() < LEFT_VERSIONS_MAX;
        self.reader.set_follows_streams(follows);
        follows
    }

    /// Discards the state of the previous version.
    fn reset(&mut self) {
        self.callers.current.hold(&self.version);
        self.direct = Evaluation::new(&self.version);
        self.begun = Evaluation::new(&self.version);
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
        self.declare_following();
        Arc::clone(&self.version)
    }

    fn unknown(&self, kind: &str, name: &str) -> Failure {
        let (ruleset, version) = (&self.version.ruleset, &self.version.version);
        Failure::refused(format!("no {kind} `{name}` in {ruleset} {version}"))
    }
}
