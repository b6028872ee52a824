//! Runs a version's rules on one thread.

use std::sync::Arc;

use cairn_bundle::context::ContextView;
use cairn_bundle::inputs::Input;
use cairn_bundle::ir::{On, Slot};
use cairn_bundle::loot::Gives;
use cairn_bundle::page::Key;
use cairn_bundle::scope::Scope;
use cairn_bundle::targeting::KILL_PREFIX;

#[cfg(feature = "wasmtime")]
use crate::Engine;
use crate::decision::Outputs;
use crate::evaluation::Evaluation;
use crate::fork::Section;
use crate::instances::{Instances, Layout};
use crate::meter::Recorder;
use crate::omitted::{self, Completion};
use crate::pool::{Pool, Share};
use crate::runner::Sandbox;
use crate::unit::FragmentKills;
use crate::{
    Backend, Code, Context, Decision, Error, Kills, LootRequest, Outcome, Result, Version,
};

/// Every fragment of one version, for one thread.
pub struct Evaluator {
    source: Source,
    version: Arc<Version>,
    state: Evaluation,
    completion: Completion,
    /// The key of the loaded parameter page; `None` after [`Evaluator::set_params`].
    page: Option<Key>,
    /// The applied kill switches; `None` after [`Evaluator::kill`].
    kills: Option<Kills>,
    /// The revision of the version's overdue kill switches when they were last read, and those that it lacks.
    overdue_revision: u64,
    overdue: Vec<String>,
    /// Tables of the last [`Evaluator::request`] with their eligible entries.
    masks: Vec<(u16, u64)>,
    backend: Backend,
}

/// The source of an evaluator's instances. An explicit tag is cheaper to test than a niche.
#[repr(u8)]
enum Source {
    Own(Instances),
    /// Another pin may use the instances as soon as a call returns, so borrowed outputs go into `copy`.
    Shared {
        share: Share,
        copy: Box<[u8]>,
    },
}

impl std::fmt::Debug for Evaluator {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Evaluator").field("version", &self.version.version).finish_non_exhaustive()
    }
}

impl Evaluator {
    /// Instantiates every fragment of a version and writes the parameter page for the version's
    /// scope. Interpreted fragments need no engine and can be mixed with compiled ones.
    ///
    /// # Errors
    /// `NoCode` if a fragment is missing from `code`; `Sandbox` if an instance cannot be created.
    #[cfg(feature = "wasmtime")]
    pub fn new(engine: &Engine, version: &Arc<Version>, code: &Code) -> Result<Evaluator> {
        Evaluator::assemble(Sandbox::new(engine), version, code)
    }

    /// Creates an evaluator that uses only the SDK's interpreter and the version's image.
    ///
    /// # Errors
    /// `Refused` if a fragment is not valid compiler output.
    pub fn interpreted(version: &Arc<Version>) -> Result<Evaluator> {
        Evaluator::assemble(Sandbox::none(), version, &Code::interpreted(version)?)
    }

    /// Runs every fragment once with minimum field values, so that its memory and code are paged in before
    /// the first frame. The results are discarded.
    pub(crate) fn warm(&mut self, now_ms: i64) {
        let version = Arc::clone(&self.version);
        version.loot();
        let _ = version.needs();
        self.completion.warm(&version, now_ms);
        for (meta, fragment) in version.fragments().iter().zip(0u16..) {
            let Ok(mut context) = Context::new(&version, meta.on) else { continue };
            if let On::Trigger(trigger) = meta.on {
                for (field, at) in version.image().fields(trigger).zip(0u16..) {
                    let _ = context.set(at, field.slot.min);
                }
            }
            let _ = context.now_ms(now_ms);
            let _ = context.bytes().map(|bytes| drop(self.eval_raw(fragment, bytes)));
        }
    }

    pub(crate) fn assemble(
        sandbox: Sandbox,
        version: &Arc<Version>,
        code: &Code,
    ) -> Result<Evaluator> {
        let layout = Layout::of(version);
        let source = Source::Own(Instances::new(sandbox, version, &layout, code)?);
        Ok(Evaluator::with_source(source, version, layout, Backend::of(version, code)))
    }

    /// Creates an evaluator that borrows its instances from the version's pool.
    pub(crate) fn sharing(pool: &Arc<Pool>, version: &Arc<Version>) -> Result<Evaluator> {
        let copy = vec![0; pool.layout.shapes.last().map_or(0, |last| last.span.end)].into();
        let source = Source::Shared { share: Share::new(pool, version)?, copy };
        Ok(Evaluator::with_source(source, version, pool.layout.clone(), pool.backend.clone()))
    }

    fn with_source(
        source: Source,
        version: &Arc<Version>,
        layout: Layout,
        backend: Backend,
    ) -> Evaluator {
        let _section = Section::enter();
        let mut evaluator = Evaluator {
            source,
            version: Arc::clone(version),
            state: Evaluation::new(version, layout),
            completion: Completion::new(version),
            page: Some(version.page().key),
            kills: Some(Kills::default()),
            overdue_revision: 0,
            overdue: Vec::new(),
            masks: Vec::new(),
            backend,
        };
        evaluator.set_kills(version.kills());
        evaluator
    }

    /// Switches to the parameter values of another zone or shard. Costs three binary searches if
    /// the same overrides apply there, otherwise a copy of the parameter page into every fragment. A name that `scope`
    /// omits is the version's.
    pub fn relocate(&mut self, scope: &Scope) {
        self.relocate_exactly(&crate::host::completed(scope, self.version.scope()));
    }

    /// As [`Evaluator::relocate`], but a name that `scope` omits is none. The agent needs this for timers, and for
    /// requests with an empty name.
    #[doc(hidden)]
    pub fn relocate_exactly(&mut self, scope: &Scope) {
        self.state.recorder.iter_mut().for_each(|recorder| recorder.relocate(scope));
        if let Some(patch) = self.state.patch.as_mut().filter(|patch| patch.scope != *scope) {
            patch.scope.clone_from(scope);
        }
        let image = self.version.image();
        if self.page == Some(image.page_key(scope)) {
            return;
        }
        let page = image.page(scope);
        self.write_page(&page.values);
        self.page = Some(page.key);
    }

    /// Replaces the parameter values with the caller's, one per parameter in slot order. Intended
    /// for tests and what-if analysis. Targeted overrides still apply; see [`Evaluator::pin_params`].
    ///
    /// # Errors
    /// `Page` for a wrong number of values; `OutOfRange` for a value outside its declared range,
    /// which would invalidate the compiler's proofs. The evaluator is unchanged on error.
    pub fn set_params(&mut self, values: &[i64]) -> Result<()> {
        let image = self.version.image();
        let (actual, expected) = (values.len(), image.param_count());
        if actual != expected && actual != image.slot_count() {
            let (ruleset, version) = (self.version.ruleset.clone(), self.version.version.clone());
            return Err(Error::Page { actual, expected, ruleset, version });
        }
        for (param, &value) in (0..=u16::MAX).map_while(|at| image.slot(at)).zip(values) {
            let Slot { min, max, .. } = param.slot;
            if value < min || value > max {
                let name = param.name.to_owned();
                return Err(Error::OutOfRange { name, value, min, max });
            }
        }
        // Omitted synthetic parameters keep their defaults.
        self.write_page(&[values, &self.version.page().values[actual..]].concat());
        self.page = None;
        Ok(())
    }

    /// Ignores the targeted overrides of these parameters, until the next [`Evaluator::set_params`] or
    /// [`Evaluator::relocate`].
    pub fn pin_params(&mut self, slots: &[u16]) {
        self.state.patch.iter_mut().for_each(|patch| patch.pinned = slots.to_vec());
        self.page = None;
    }

    fn write_page(&mut self, values: &[i64]) {
        if let Some(patch) = &mut self.state.patch {
            values.clone_into(&mut patch.plain);
            patch.pinned.clear();
        }
        match &mut self.source {
            Source::Own(instances) => instances.write_page(values),
            Source::Shared { share, .. } => share.page = values.into(),
        }
    }

    /// Replaces the recorder. The agent needs this because its channels share evaluators.
    #[doc(hidden)]
    pub fn set_recorder(&mut self, recorder: Option<Recorder>) {
        self.state.recorder = recorder;
    }

    pub(crate) fn recorder(&self) -> Option<&Recorder> {
        self.state.recorder.as_ref()
    }

    /// Reports whether the evaluator runs machine code or interprets, and why.
    #[must_use]
    pub fn backend(&self) -> &Backend {
        &self.backend
    }

    /// The version that the evaluator runs.
    #[must_use]
    pub fn version(&self) -> &Arc<Version> {
        &self.version
    }

    /// Switches to a copy of the same version with other kill switches.
    pub(crate) fn adopt(&mut self, version: &Arc<Version>) {
        self.version = Arc::clone(version);
        self.set_kills(version.kills());
    }

    /// Applies the kill switches that the game has not taken with a tick. Otherwise costs one atomic load.
    #[inline(always)]
    fn catch_up(&mut self) {
        if let Some(revision) = self.version.overdue.as_ref().map(|overdue| overdue.revision())
            && revision != self.overdue_revision
        {
            self.apply_overdue(revision);
        }
    }

    #[cold]
    fn apply_overdue(&mut self, revision: u64) {
        self.overdue_revision = revision;
        let version = &self.version;
        let missed =
            version.overdue.as_ref().map(|all| all.missed_by(version.digest, version.kills()));
        let missed = missed.unwrap_or_default();
        // The game's own calls of `kill` and `set_kills` stay in effect.
        for name in std::mem::take(&mut self.overdue) {
            self.kill(&name, false);
        }
        missed.iter().for_each(|name| _ = self.kill(name, true));
        self.overdue = missed;
    }

    /// Disables these rules, fragments and overrides, and enables all others. Names unknown to the version are
    /// ignored. Costs one comparison if the set is unchanged.
    pub fn set_kills(&mut self, kills: &Kills) {
        if self.kills.as_ref() == Some(kills) {
            return;
        }
        (self.overdue_revision, self.overdue) = (0, Vec::new());
        self.state.kills.clear();
        self.state.patch.iter_mut().for_each(|patch| patch.killed.clear());
        for name in kills.names() {
            self.kill(name, true);
        }
        self.kills = Some(kills.clone());
    }

    /// Disables or re-enables a fragment or rule by name; returns `false` if the name is unknown. A
    /// disabled fragment is not called, and a disabled rule never fires. The change lasts until the
    /// next call of [`Evaluator::set_kills`].
    pub fn kill(&mut self, name: &str, killed: bool) -> bool {
        self.kills = None;
        let image = self.version.image();
        if let Some(slot) = name.strip_prefix(KILL_PREFIX).and_then(|name| image.param_index(name))
        {
            if let Some(patch) = &mut self.state.patch {
                patch.killed.retain(|known| *known != slot);
                patch.killed.extend(killed.then_some(slot));
            }
            return true;
        }
        let mut found = false;
        for (at, meta) in self.version.fragments().iter().enumerate() {
            let rule = meta.rules.iter().position(|rule| rule.name == name);
            if meta.name != name && rule.is_none() {
                continue;
            }
            found = true;
            self.state.kills.resize_with(self.version.fragments().len(), || None);
            let words = meta.rules.len().div_ceil(64);
            let kills = self.state.kills[at].get_or_insert_with(|| FragmentKills::none(words));
            if meta.name == name {
                kills.fragment = killed;
            }
            let Some(rule) = rule else { continue };
            if let Some(word) = kills.allowed.get_mut(rule / 64) {
                let bit = 1 << (rule % 64);
                *word = if killed { *word & !bit } else { *word | bit };
            }
        }
        found
    }

    /// Runs every fragment of the context's trigger or timer and collects what fired.
    ///
    /// # Errors
    /// `OtherVersion`, `Unset`, `Omitted`; `Trap` when a fragment fails that has a rule with
    /// `on_fault = "fail"` (others are listed in [`Outcome::faults`]).
    pub fn eval(&mut self, context: &Context, outcome: &mut Outcome) -> Result<()> {
        self.check_version(context)?;
        let bytes = context.bytes_for_eval()?;
        self.catch_up();
        outcome.clear();
        let Evaluator { source, state, completion, .. } = self;
        let bytes = completion.for_rules(context, bytes, &state.kills)?;
        let version = &*self.version;
        match source {
            Source::Own(instances) => {
                state.run(version, instances, context, bytes)?;
                outcome.copy_from(&state.decision(Outputs::InPlace(instances)));
                Ok(())
            }
            Source::Shared { share, .. } => share.lend(version, move |instances| {
                state.run(version, instances, context, bytes)?;
                outcome.copy_from(&state.decision(Outputs::InPlace(instances)));
                Ok(())
            }),
        }
    }

    /// Like [`Evaluator::eval`], without copying or name lookups, for a host that forwards the
    /// decision.
    ///
    /// # Errors
    /// As [`Evaluator::eval`].
    #[inline]
    pub fn decide(&mut self, context: &Context) -> Result<Decision<'_>> {
        self.check_version(context)?;
        let bytes = context.bytes_for_eval()?;
        self.catch_up();
        let Evaluator { source, state, completion, .. } = self;
        let bytes = completion.for_rules(context, bytes, &state.kills)?;
        let version = &*self.version;
        match source {
            Source::Own(instances) => {
                state.run(version, instances, context, bytes)?;
                Ok(state.decision(Outputs::InPlace(instances)))
            }
            Source::Shared { share, copy } => {
                state.run_shared(version, share, context, bytes, copy)?;
                Ok(state.decision(Outputs::Copied(copy)))
            }
        }
    }

    #[inline]
    fn check_version(&self, context: &Context) -> Result<()> {
        if Arc::ptr_eq(context.version(), &self.version)
            || context.version().digest == self.version.digest
        {
            return Ok(());
        }
        let (context, evaluator) = (context.version().digest, self.version.digest);
        Err(self.version.record_error(None, Error::OtherVersion { context, evaluator }))
    }

    /// Builds a request to roll a loot table outside any rule, for [`Version::roll_request`]. The table is
    /// identified by its game id or its name. Conditional entries are evaluated against the context, so a table
    /// that has any must be `on` the context's trigger, or be rolled by one of its rules. Kill
    /// switches of rules have no effect here. Draws are the same as in [`Version::roll`]. Allocates nothing after the
    /// first few calls.
    ///
    /// # Errors
    /// `Unknown` table, `OtherVersion`, `Unset`, `Omitted`, `Trap`.
    pub fn request(
        &mut self,
        context: &Context,
        table: &str,
        count: u32,
    ) -> Result<LootRequest<'_>> {
        self.check_version(context)?;
        let bytes = context.bytes()?;
        self.catch_up();
        let Evaluator { source, version, state, completion, masks, .. } = self;
        let (image, table) = (version.image(), version.table(table)?);
        masks.clear();
        masks.push((table, version.unconditional(table)));
        let mut step = 0;
        while let Some((at, _)) = masks.get(step).copied() {
            for entry in image.entries(at) {
                if let Gives::Table(inner) = entry.entry.gives
                    && !masks.iter().any(|(known, _)| *known == inner)
                {
                    masks.push((inner, version.unconditional(inner)));
                }
            }
            step += 1;
        }
        let mut omitted = *context.omitted();
        omitted.set(Input::Context, !omitted.contains(Input::Unstated));
        let tables = masks.iter().map(|(table, _)| *table);
        let missing = version.needs().of_roll(tables, context.on()) & omitted;
        if !missing.without_defaults().is_empty() && !context.is_tolerant {
            let error = omitted::roll_error(version, table, missing.without_defaults());
            return Err(context.record_error(error));
        }
        let bytes = completion.fill(context, bytes, missing.contains(Input::Time));
        let mut fill = |instances: &mut Instances| {
            state.fill_masks(version, instances, (bytes, context), masks)
        };
        match source {
            Source::Own(instances) => fill(instances)?,
            Source::Shared { share, .. } => share.lend(version, fill)?,
        }
        state.recorder.iter().for_each(|recorder| recorder.note_roll(table, context.call()));
        Ok(LootRequest {
            table,
            count,
            seed: ContextView::new(bytes, 0).map_or(0, |view| view.seed()),
            rule_hash: version.table_hash(table),
            draw_base: 0,
            masks,
        })
    }

    /// Runs one fragment on a context's bytes and returns its output as [`cairn_bundle::layout`]
    /// describes it. The hot path: no allocation, no system call. A disabled fragment returns an
    /// empty slice, and disabled rules have their bit cleared. The bytes are used as they are, so they must have
    /// every input.
    ///
    /// # Errors
    /// `RawContext` if the context is too short; `Unknown` past the last fragment; `Trap`.
    // Always inlined: a call would return the `Result` through memory, which adds 1 ns to about 20 ns.
    #[inline(always)]
    pub fn eval_raw(&mut self, fragment: u16, context: &[u8]) -> Result<&[u8]> {
        self.catch_up();
        let Evaluator { source, state, .. } = self;
        let version = &*self.version;
        match source {
            Source::Own(instances) => state.run_fragment(version, instances, fragment, context),
            Source::Shared { share, copy } => share.lend(version, move |instances| {
                let out = state.run_fragment(version, instances, fragment, context)?;
                let copy = &mut copy[..out.len()];
                copy.copy_from_slice(out);
                Ok(&*copy)
            }),
        }
    }
}
