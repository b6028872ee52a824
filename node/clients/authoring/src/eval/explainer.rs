//! Evaluates subexpressions for one request, for `--explain` and the console.

use cairn_ruleset::context::ContextView;
use cairn_ruleset::explain::{Explained, explain};
use cairn_ruleset::ir::{On, Program};
use cairn_ruleset::lang::{Part, Source};
use cairn_ruleset::meta::FragmentMeta;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::targeted;
use cairn_runtime::live::Live;
use cairn_sdk::Context;
use cairn_types::failure::Failure;

use crate::testing::excerpt;

/// The inputs of one evaluation, as the reference interpreter takes them.
pub(crate) struct Explainer<'a> {
    program: &'a Program,
    meta: FragmentMeta,
    view: ContextView<'a>,
    params: Vec<i64>,
}

impl<'a> Explainer<'a> {
    /// `live` must be built from `program`. Overrides that its kill switches disable do not apply.
    pub(crate) fn new(
        (program, live): (&'a Program, &Live),
        (on, context): (On, &'a Context),
        scope: &Scope,
    ) -> Result<Explainer<'a>, Failure> {
        let bytes = context.bytes().map_err(|error| Failure::internal(error.to_string()))?;
        let fragment = program.fragments.iter().find(|fragment| fragment.on == on);
        let Some(meta) = fragment.map(|fragment| FragmentMeta::of(program, fragment)) else {
            return Err(Failure::internal("no fragment has this trigger"));
        };
        let view = ContextView::new(bytes, meta.slots())
            .ok_or_else(|| Failure::internal("the context is too short"))?;
        let mut params = program.page(scope).values;
        targeted::patch(live.content().targeting(), scope, &meta, &view, &mut params);
        Ok(Explainer { program, meta, view, params })
    }

    pub(crate) fn explain(&self, part: &Part) -> Result<Explained, Failure> {
        explain(self.program, &self.meta, part, &self.view, &self.params)
            .map_err(|fault| Failure::internal(fault.to_string()))
    }
}

/// Words a subexpression's value and operands: `trigger.level >= 10 is false: trigger.level is 7`. `quote` marks up
/// source text.
pub(crate) fn describe(
    sources: &[Source],
    part: &Explained,
    quote: impl Fn(String) -> String,
) -> String {
    let is = |part: &Explained| format!("{} is {}", quote(excerpt(sources, part.span)), part.value);
    let inputs: Vec<String> = part.parts.iter().filter(|inner| !inner.literal).map(is).collect();
    match inputs.is_empty() {
        true => is(part),
        false => format!("{}: {}", is(part), inputs.join(", ")),
    }
}
