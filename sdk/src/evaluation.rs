//! The steps of an evaluation, and the state that each evaluator keeps for itself.

use cairn_bundle::context::ContextView;
use cairn_bundle::ir::OnFault;
use cairn_bundle::layout::ABI;
use cairn_bundle::meta::RuleMeta;

use crate::decision::{Decision, Outputs, Run};
use crate::instances::{Instances, Layout};
use crate::meter::Recorder;
use crate::patch::Patch;
use crate::pool::Share;
use crate::runner::Failure;
use crate::unit::{FragmentKills, eval_fragment};
use crate::{Context, Error, Result, Version};

pub(crate) struct Evaluation {
    pub(crate) layout: Layout,
    pub(crate) patch: Option<Box<Patch>>,
    /// By fragment. Empty unless a kill switch affects one, so that the hot path needs one check.
    pub(crate) kills: Vec<Option<FragmentKills>>,
    /// The results of the last evaluation.
    run: Box<Run>,
    pub(crate) recorder: Option<Recorder>,
}

impl Evaluation {
    pub(crate) fn new(version: &Version, layout: Layout) -> Evaluation {
        Evaluation {
            layout,
            patch: Patch::of(version),
            kills: Vec::new(),
            run: Box::default(),
            recorder: version.meter.as_ref().map(|meter| meter.recorder(version.scope())),
        }
    }

    /// Runs every fragment of the context's trigger or timer. `given` are the context's completed bytes.
    #[inline(always)]
    pub(crate) fn run(
        &mut self,
        version: &Version,
        instances: &mut Instances,
        context: &Context,
        given: &[u8],
    ) -> Result<()> {
        let Evaluation { layout, patch, kills, run, recorder } = self;
        run.begin(ContextView::new(given, 0).map_or(0, |view| view.seed()));
        let (group, fragments) = layout.group(context.on());
        let bytes = match patch {
            Some(patch) => patch.apply(version, (given, Some(context)), fragments, instances),
            None => given,
        };
        let Instances { sandbox, runners, chains } = instances;
        let kills_of = |fragment: u16| kills.get(usize::from(fragment)).and_then(Option::as_ref);
        if let Some(Some(chain)) = chains.get_mut(group)
            && (kills.is_empty() || fragments.iter().all(|at| kills_of(*at).is_none()))
            && sandbox.eval_all(chain, bytes)
        {
            for &fragment in fragments {
                let at = usize::from(fragment);
                let Some((shape, runner)) = layout.shapes.get(at).zip(runners.get(at)) else {
                    continue;
                };
                run.record(fragment, shape, sandbox.output(runner));
            }
        } else {
            for &fragment in fragments {
                let at = usize::from(fragment);
                let Some((shape, runner)) = layout.shapes.get(at).zip(runners.get_mut(at)) else {
                    continue;
                };
                let kills = kills_of(fragment);
                if let Some(kills) = kills {
                    let off = (0..shape.rules.len()).filter(|rule| kills.is_disabled(*rule));
                    run.off.extend(off.map(|rule| (fragment, rule as u16)));
                }
                match eval_fragment(sandbox, runner, kills, bytes) {
                    Ok(out) => run.record(fragment, shape, out),
                    Err(failure) => {
                        skip_or_fail(version, fragment, kills, failure)
                            .map_err(|error| context.record_error(error))?;
                        run.faults.push(fragment);
                    }
                }
            }
        }
        if let Some(recorder) = recorder {
            recorder.note_evaluation(context.call());
            let inputs = (given, context.timer_overrides(), context.omitted());
            recorder.record_evaluation(context.on(), inputs, run.fired());
        }
        Ok(())
    }

    /// Returns the result of the last [`Evaluation::run`].
    #[inline(always)]
    pub(crate) fn decision<'a>(&'a self, outputs: Outputs<'a>) -> Decision<'a> {
        Decision { shapes: &self.layout.shapes, outputs, run: &self.run }
    }

    /// Runs on borrowed instances, and keeps the outputs that a decision reads, for [`Outputs::Copied`].
    pub(crate) fn run_shared(
        &mut self,
        version: &Version,
        share: &mut Share,
        context: &Context,
        given: &[u8],
        copy: &mut [u8],
    ) -> Result<()> {
        share.lend(version, move |instances| {
            self.run(version, instances, context, given)?;
            for fragment in self.run.fragments() {
                let span = self.layout.shapes[usize::from(fragment)].span.clone();
                copy[span].copy_from_slice(instances.output(fragment));
            }
            Ok(())
        })
    }

    /// Replaces the masks of the tables whose conditions the context's fragments evaluate.
    pub(crate) fn fill_masks(
        &mut self,
        version: &Version,
        instances: &mut Instances,
        (given, context): (&[u8], &Context),
        masks: &mut [(u16, u64)],
    ) -> Result<()> {
        let (_, fragments) = self.layout.group(context.on());
        let bytes = match &mut self.patch {
            Some(patch) => patch.apply(version, (given, Some(context)), fragments, instances),
            None => given,
        };
        for &fragment in fragments {
            let Some(meta) = version.fragments().get(usize::from(fragment)) else { continue };
            if !masks.iter().any(|(table, _)| meta.masks.contains(table)) {
                continue;
            }
            let first = meta.rules.len().div_ceil(64);
            let Some(runner) = instances.runners.get_mut(usize::from(fragment)) else { continue };
            // Kill switches do not apply to entry conditions.
            let out = (instances.sandbox.eval(runner, bytes))
                .map_err(|failure| to_error(version, fragment, failure))?;
            for (table, mask) in &mut *masks {
                let Some(index) = meta.masks.iter().position(|known| known == table) else {
                    continue;
                };
                let word = out.get((first + index) * 8..).and_then(|rest| rest.first_chunk());
                *mask = word.map_or(*mask, |word| u64::from_le_bytes(*word));
            }
        }
        Ok(())
    }

    /// Runs one fragment, and returns its output.
    #[inline(always)]
    pub(crate) fn run_fragment<'a>(
        &mut self,
        version: &Version,
        instances: &'a mut Instances,
        fragment: u16,
        context: &[u8],
    ) -> Result<&'a [u8]> {
        let context = match &mut self.patch {
            Some(patch) => patch.apply(version, (context, None), &[fragment], instances),
            None => context,
        };
        let Some(runner) = instances.runners.get_mut(usize::from(fragment)) else {
            return Err(unknown_fragment(version, fragment));
        };
        let kills = self.kills.get(usize::from(fragment)).and_then(Option::as_ref);
        match eval_fragment(&mut instances.sandbox, runner, kills, context) {
            Ok(out) => Ok(out),
            Err(failure) => Err(to_error(version, fragment, failure)),
        }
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
