//! Runs a version's rules on one thread.

use std::sync::Arc;

use cairn_bundle::context::ContextView;
use cairn_bundle::ir::{On, OnFault, Slot};
use cairn_bundle::layout::{ABI, OutShape, context_bytes};
use cairn_bundle::loot::Gives;
use cairn_bundle::meta::RuleMeta;
use cairn_bundle::page::Key;
use cairn_bundle::scope::Scope;
use cairn_bundle::targeting::KILL_PREFIX;

#[cfg(feature = "wasmtime")]
use crate::Engine;
use crate::decision::Run;
use crate::fork::Section;
use crate::meter::Recorder;
use crate::patch::Patch;
use crate::runner::{Chain, Extent, Failure, Sandbox};
use crate::unit::{FragmentKills, Shape, Unit, eval_fragment};
use crate::{
    Backend, Code, Context, Decision, Error, Kills, LootRequest, Outcome, Result, Version,
};

/// Every fragment of one version, for one thread.
pub struct Evaluator {
    sandbox: Sandbox,
    version: Arc<Version>,
    units: Vec<Unit>,
    /// The key of the loaded parameter page; `None` after [`Evaluator::set_params`].
    page: Option<Key>,
    patch: Option<Box<Patch>>,
    /// The applied kill switches; `None` after [`Evaluator::kill`].
    kills: Option<Kills>,
    fragments: Fragments,
    /// The results of the last evaluation.
    run: Box<Run>,
    /// Tables of the last [`Evaluator::request`] with their eligible entries.
    masks: Vec<(u16, u64)>,
    recorder: Option<Recorder>,
    backend: Backend,
}

struct Fragments {
    by_trigger: Vec<Group>,
    by_timer: Vec<Group>,
}

/// The fragments of one trigger or timer.
struct Group {
    fragments: Vec<u16>,
    chain: Option<Chain>,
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
        Evaluator::without_engine(version, &Code::interpreted(version)?)
    }

    /// Like [`Evaluator::interpreted`], from already translated code.
    pub(crate) fn without_engine(version: &Arc<Version>, code: &Code) -> Result<Evaluator> {
        Evaluator::assemble(Sandbox::none(), version, code)
    }

    /// Runs every fragment once with minimum field values, so that its memory and code are paged in before
    /// the first frame. The results are discarded.
    pub(crate) fn warm(&mut self, now_ms: i64) {
        let version = Arc::clone(&self.version);
        version.loot();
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

    fn assemble(mut sandbox: Sandbox, version: &Arc<Version>, code: &Code) -> Result<Evaluator> {
        let _section = Section::enter();
        let image = version.image();
        let mut units = Vec::with_capacity(image.fragment_count());
        let mut by_trigger = vec![Vec::new(); image.trigger_count()];
        let mut by_timer = vec![Vec::new(); image.timer_count()];
        for (fragment, meta) in image.fragments().zip(version.fragments()) {
            let name = fragment.name;
            let loaded = code.loaded(&fragment.digest).ok_or_else(|| Error::NoCode {
                fragment: name.to_owned(),
                digest: fragment.digest,
            })?;
            let out = OutShape::of(meta);
            let extent = Extent { context: context_bytes(meta.slots()), out: out.bytes() };
            let runner = sandbox.instantiate(name, loaded, extent)?;
            match fragment.on {
                On::Trigger(index) => by_trigger.get_mut(usize::from(index)),
                On::Timer(index) => by_timer.get_mut(usize::from(index)),
            }
            .into_iter()
            .for_each(|list| list.push(fragment.index));
            units.push(Unit { runner, shape: Shape::new(fragment.index, meta, &out), kills: None });
        }
        let [by_trigger, by_timer] = [by_trigger, by_timer].map(|all| {
            let group = |fragments: Vec<u16>| {
                let own = fragments.iter().filter_map(|at| units.get(usize::from(*at)));
                Group { chain: sandbox.chain(code, own.map(|unit| &unit.runner)), fragments }
            };
            all.into_iter().map(group).collect()
        });
        let mut evaluator = Evaluator {
            sandbox,
            version: Arc::clone(version),
            units,
            page: Some(version.page().key),
            patch: Patch::of(version),
            kills: Some(Kills::default()),
            fragments: Fragments { by_trigger, by_timer },
            run: Box::default(),
            masks: Vec::new(),
            recorder: version.meter.as_ref().map(|meter| meter.recorder(version.scope())),
            backend: Backend::of(version, code),
        };
        evaluator.write_page(&version.page().values);
        evaluator.set_kills(version.kills());
        Ok(evaluator)
    }

    /// Switches to the parameter values of another zone or shard. Costs three binary searches if
    /// the same overrides apply there, otherwise a copy of the parameter page into every fragment.
    pub fn relocate(&mut self, scope: &Scope) {
        self.recorder.iter_mut().for_each(|recorder| recorder.relocate(scope));
        if let Some(patch) = self.patch.as_mut().filter(|patch| patch.scope != *scope) {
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
        self.patch.iter_mut().for_each(|patch| patch.pinned = slots.to_vec());
        self.page = None;
    }

    fn write_page(&mut self, values: &[i64]) {
        if let Some(patch) = &mut self.patch {
            values.clone_into(&mut patch.plain);
            patch.pinned.clear();
        }
        for unit in &mut self.units {
            let page = self.sandbox.params_mut(&mut unit.runner, values.len() * 8);
            for (target, value) in page.chunks_exact_mut(8).zip(values) {
                target.copy_from_slice(&value.to_le_bytes());
            }
        }
    }

    /// Replaces the recorder. The agent needs this because its channels share evaluators.
    #[doc(hidden)]
    pub fn set_recorder(&mut self, recorder: Option<Recorder>) {
        self.recorder = recorder;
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

    /// Disables these rules, fragments and overrides, and enables all others. Names unknown to the version are
    /// ignored. Costs one comparison if the set is unchanged.
    pub fn set_kills(&mut self, kills: &Kills) {
        if self.kills.as_ref() == Some(kills) {
            return;
        }
        for unit in &mut self.units {
            unit.kills = None;
        }
        self.patch.iter_mut().for_each(|patch| patch.killed.clear());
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
            if let Some(patch) = &mut self.patch {
                patch.killed.retain(|known| *known != slot);
                patch.killed.extend(killed.then_some(slot));
            }
            return true;
        }
        let mut found = false;
        for (meta, unit) in self.version.fragments().iter().zip(&mut self.units) {
            let rule = meta.rules.iter().position(|rule| rule.name == name);
            if meta.name != name && rule.is_none() {
                continue;
            }
            found = true;
            let words = unit.shape.words.len();
            let kills = unit.kills.get_or_insert_with(|| Box::new(FragmentKills::none(words)));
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
    /// `OtherVersion`, `Unset`; `Trap` when a fragment fails that has a rule with
    /// `on_fault = "fail"` (others are listed in [`Outcome::faults`]).
    pub fn eval(&mut self, context: &Context, outcome: &mut Outcome) -> Result<()> {
        self.check_version(context)?;
        let bytes = context.bytes_for_eval()?;
        outcome.clear();
        outcome.copy_from(&self.run(context, bytes)?);
        Ok(())
    }

    /// Like [`Evaluator::eval`], without copying or name lookups, for a host that forwards the
    /// decision.
    ///
    /// # Errors
    /// As [`Evaluator::eval`].
    #[inline]
    pub fn decide(&mut self, context: &Context) -> Result<Decision<'_>> {
        self.check_version(context)?;
        self.run(context, context.bytes_for_eval()?)
    }

    #[inline(always)]
    fn run(&mut self, context: &Context, bytes: &[u8]) -> Result<Decision<'_>> {
        let Evaluator { sandbox, version, units, fragments, run, recorder, patch, .. } = self;
        run.begin(ContextView::new(bytes, 0).map_or(0, |view| view.seed()));
        let (fragments, chain) = fragments.on(context.on());
        let (given, mut bytes) = (bytes, bytes);
        if let Some(patch) = patch {
            let runners = (&mut *sandbox, &mut units[..]);
            bytes = patch.apply(version, (given, Some(context)), fragments, runners);
        }
        let unit = |fragment: &u16| units.get(usize::from(*fragment));
        let is_enabled = |unit: &Unit| unit.kills.is_none();
        if let Some(chain) = chain
            && fragments.iter().filter_map(unit).all(is_enabled)
            && sandbox.eval_all(chain, bytes)
        {
            for fragment in fragments {
                let Some(Unit { runner, shape, .. }) = unit(fragment) else { continue };
                run.record(*fragment, shape, sandbox.output(runner));
            }
        } else {
            for &fragment in fragments {
                let Some(unit) = units.get_mut(usize::from(fragment)) else { continue };
                let kills = unit.kills.as_deref();
                if let Some(kills) = kills {
                    let off = (0..unit.shape.rules.len()).filter(|rule| kills.is_disabled(*rule));
                    run.off.extend(off.map(|rule| (fragment, rule as u16)));
                }
                match eval_fragment(sandbox, &mut unit.runner, kills, bytes) {
                    Ok(out) => run.record(fragment, &unit.shape, out),
                    Err(failure) => {
                        skip_or_fail(version, fragment, kills, failure)
                            .map_err(|error| context.record_error(error))?;
                        run.faults.push(fragment);
                    }
                }
            }
        }
        if let Some(recorder) = recorder {
            recorder.record_evaluation(context.on(), given, context.timer_overrides(), run.fired());
        }
        Ok(Decision { sandbox, units, run })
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
    /// identified by its game id or its name. Conditional entries are evaluated against the context; they are
    /// excluded if the table is not `on` the context's trigger and no rule of that trigger rolls it. Kill
    /// switches of rules have no effect here. Draws are the same as in [`Version::roll`]. Allocates nothing after the
    /// first few calls.
    ///
    /// # Errors
    /// `Unknown` table, `OtherVersion`, `Unset`, `Trap`.
    pub fn request(
        &mut self,
        context: &Context,
        table: &str,
        count: u32,
    ) -> Result<LootRequest<'_>> {
        self.check_version(context)?;
        let mut bytes = context.bytes()?;
        let version = Arc::clone(&self.version);
        let (image, table) = (version.image(), version.table(table)?);
        let mut masks = std::mem::take(&mut self.masks);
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
        let (fragments, _) = self.fragments.on(context.on());
        if let Some(patch) = &mut self.patch {
            let input = (bytes, Some(context));
            bytes = patch.apply(&version, input, fragments, (&mut self.sandbox, &mut self.units));
        }
        for &fragment in fragments {
            let Some(meta) = version.fragments().get(usize::from(fragment)) else { continue };
            if !masks.iter().any(|(table, _)| meta.masks.contains(table)) {
                continue;
            }
            let first = meta.rules.len().div_ceil(64);
            let Some(unit) = self.units.get_mut(usize::from(fragment)) else { continue };
            // Kill switches do not apply to entry conditions.
            let out = (self.sandbox.eval(&mut unit.runner, bytes))
                .map_err(|failure| to_error(&version, fragment, failure))?;
            for (table, mask) in &mut masks {
                let Some(index) = meta.masks.iter().position(|known| known == table) else {
                    continue;
                };
                let word = out.get((first + index) * 8..).and_then(|rest| rest.first_chunk());
                *mask = word.map_or(*mask, |word| u64::from_le_bytes(*word));
            }
        }
        self.masks = masks;
        Ok(LootRequest {
            table,
            count,
            seed: ContextView::new(bytes, 0).map_or(0, |view| view.seed()),
            rule_hash: version.table_hash(table),
            draw_base: 0,
            masks: &self.masks,
        })
    }

    /// Runs one fragment on a context's bytes and returns its output as [`cairn_bundle::layout`]
    /// describes it. The hot path: no allocation, no system call. A disabled fragment returns an
    /// empty slice, and disabled rules have their bit cleared.
    ///
    /// # Errors
    /// `RawContext` if the context is too short; `Unknown` past the last fragment; `Trap`.
    // Always inlined: a call would return the `Result` through memory, which adds 1 ns to about 20 ns.
    #[inline(always)]
    pub fn eval_raw(&mut self, fragment: u16, context: &[u8]) -> Result<&[u8]> {
        let runners = (&mut self.sandbox, &mut self.units[..]);
        let context = match &mut self.patch {
            Some(patch) => patch.apply(&self.version, (context, None), &[fragment], runners),
            None => context,
        };
        let Some(unit) = self.units.get_mut(usize::from(fragment)) else {
            return Err(unknown_fragment(&self.version, fragment));
        };
        match eval_fragment(&mut self.sandbox, &mut unit.runner, unit.kills.as_deref(), context) {
            Ok(out) => Ok(out),
            Err(failure) => Err(to_error(&self.version, fragment, failure)),
        }
    }
}

impl Fragments {
    #[inline]
    fn on(&mut self, on: On) -> (&[u16], Option<&mut Chain>) {
        let group = match on {
            On::Trigger(index) => self.by_trigger.get_mut(usize::from(index)),
            On::Timer(index) => self.by_timer.get_mut(usize::from(index)),
        };
        group.map_or((&[], None), |group| (&group.fragments, group.chain.as_mut()))
    }
}

fn rules(version: &Version, fragment: u16) -> &[RuleMeta] {
    version.fragments().get(usize::from(fragment)).map_or(&[], |meta| &meta.rules)
}

/// Skips a failed fragment, unless one of its rules specifies `on_fault = "fail"`.
#[cold]
fn skip_or_fail(
    version: &Version,
    fragment: u16,
    kills: Option<&FragmentKills>,
    failure: Failure,
) -> Result<()> {
    // A disabled rule cannot fail the evaluation.
    let off = |rule| kills.is_some_and(|kills| kills.is_disabled(rule));
    let mut rules = rules(version, fragment).iter().enumerate();
    let strict = rules.any(|(at, rule)| rule.on_fault == OnFault::Fail && !off(at));
    if strict || matches!(failure, Failure::Context { .. }) {
        return Err(to_error(version, fragment, failure));
    }
    Ok(())
}

#[cold]
fn unknown_fragment(version: &Version, fragment: u16) -> Error {
    version.unknown("fragment", &fragment.to_string())
}

#[cold]
fn to_error(version: &Version, fragment: u16, failure: Failure) -> Error {
    let meta = version.fragments().get(usize::from(fragment));
    let fragment = meta.map_or_else(|| fragment.to_string(), |meta| meta.name.clone());
    match failure {
        Failure::Context { actual_bytes, needed_bytes } => {
            Error::RawContext { fragment, actual_bytes, needed_bytes, abi: ABI }
        }
        _ => Error::Trap { fragment, reason: failure.to_string() },
    }
}
