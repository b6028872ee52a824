//! A test case: one seed's rule set, inputs, expected outputs and compiled code.

use cairn_ruleset::content::chunk;
use cairn_ruleset::context::ContextView;
use cairn_ruleset::ir::{On, Program};
use cairn_ruleset::layout::OutShape;
use cairn_ruleset::manifest::Provenance;
use cairn_ruleset::meta::FragmentMeta;
use cairn_ruleset::scope::Scope;
use cairn_ruleset::targeting::{Query, Targeting};
use cairn_ruleset::{emit, image, interp};
use cairn_sdk::Version;

use crate::draft::Draft;
use crate::input::{Input, inputs};
use crate::oracle::Oracle;
use crate::random::Rng;

/// The output slots of one evaluation; `None` if it trapped.
pub type Output = Option<Vec<i64>>;

/// One fragment of a case.
#[derive(Clone, Debug)]
pub struct Unit {
    pub name: String,
    /// The trigger or timer that runs the fragment.
    pub on: On,
    /// Number of output slots.
    pub slots: usize,
    pub wasm: Vec<u8>,
    pub inputs: Vec<Input>,
    /// The reference interpreter's output for each input.
    pub expected: Vec<Output>,
}

/// One generated rule set.
#[derive(Clone, Debug)]
pub struct Case {
    pub seed: u64,
    pub(crate) draft: Draft,
    /// The program under test: the checked program, unless a test mutated it.
    pub subject: Program,
    /// The zone and shard that select parameter overrides.
    pub scope: Scope,
    pub targeting: Targeting,
    /// The content stream, which carries the targeting to the SDK.
    content: Vec<u8>,
    /// The emitted Rust source.
    pub rust: String,
    pub units: Vec<Unit>,
    /// Number of inputs per fragment.
    pub input_count: usize,
}

impl Case {
    /// Generates the rule set of `seed`, with `input_count` inputs per fragment.
    #[must_use]
    pub fn new(seed: u64, input_count: usize) -> Case {
        Case::mutated(seed, input_count, &|_| {})
    }

    /// Like [`Case::new`], but repeats the rules until one fragment has `rules` of them; more than 64 span
    /// several words of the bit set. Returns `None` if that many do not fit.
    #[must_use]
    pub fn wide(seed: u64, input_count: usize, rules: usize) -> Option<Case> {
        let (draft, program) = Draft::wide(seed, rules)?;
        Some(Case::build(seed, draft, &program, input_count, &|_| {}))
    }

    /// Like [`Case::new`], but simulates a miscompilation: `mutate` changes the program for every back end
    /// except the reference interpreter.
    #[must_use]
    pub fn mutated(seed: u64, input_count: usize, mutate: &dyn Fn(&mut Program)) -> Case {
        let (draft, program) = Draft::of(seed);
        Case::build(seed, draft, &program, input_count, mutate)
    }

    /// Builds a case from a compiled program, with inputs from `seed`. It has no source and cannot shrink.
    #[must_use]
    pub fn of_program(seed: u64, program: &Program, input_count: usize) -> Case {
        Case::build(seed, Draft::default(), program, input_count, &|_| {})
    }

    pub(crate) fn build(
        seed: u64,
        draft: Draft,
        program: &Program,
        input_count: usize,
        mutate: &dyn Fn(&mut Program),
    ) -> Case {
        let scope = Draft::scope(seed);
        let params = program.page(&scope).values;
        let compiled = draft.oracle.as_ref().map(|_| draft.compiled());
        let (targeting, content) =
            compiled.map(|one| (one.targeting, one.content)).unwrap_or_default();
        let mut subject = program.clone();
        mutate(&mut subject);
        let units = program.fragments.iter().zip(&subject.fragments).enumerate().map(
            |(index, (def, mutated))| {
                let meta = FragmentMeta::of(program, def);
                let mut inputs = inputs(program, index, input_count, seed);
                if draft.oracle.is_some() {
                    let mut rng = Rng::new(seed, u64::MAX);
                    inputs.iter_mut().for_each(|input| Oracle::aim(&mut rng, input));
                }
                let expected = inputs.iter().map(|input| {
                    let bytes = input.context(def.on);
                    let view = ContextView::new(&bytes, meta.slots())?;
                    let mut params = params.clone();
                    if let Some(oracle) = &draft.oracle {
                        oracle.patch(program, &scope, input, &mut params);
                    }
                    interp::run(def, &meta, &view, &params).ok()
                });
                let expected = expected.collect();
                let slots = OutShape::of(&meta).slots;
                let wasm = emit::encode(&subject, mutated);
                Unit { name: def.name.clone(), on: def.on, slots, wasm, inputs, expected }
            },
        );
        let units = units.collect();
        let rust = emit::rust::module_with_targeting(&subject, &targeting);
        Case { seed, draft, subject, scope, targeting, content, rust, units, input_count }
    }

    #[must_use]
    pub fn source(&self) -> String {
        self.draft.text()
    }

    /// Returns the number of rules generated, and the number that the compiler accepted.
    #[must_use]
    pub fn rule_counts(&self) -> (usize, usize) {
        (Draft::generated_count(self.seed), self.draft.rule_count())
    }

    /// Returns the total number of inputs.
    #[must_use]
    pub fn evaluations(&self) -> usize {
        self.units.iter().map(|unit| unit.inputs.len()).sum()
    }

    /// Returns the parameter values for an input in the case's scope, by the product's resolver.
    #[must_use]
    pub fn params(&self, input: &Input) -> Vec<i64> {
        let mut page = self.subject.page(&self.scope).values;
        let query = Query { scope: &self.scope, player: input.player, now_ms: input.now_ms };
        let timers = &input.slots[input.slots.len() - self.subject.timers.len()..];
        self.targeting.patch(&mut page, query, |timer| timers[usize::from(timer)] != 0);
        page
    }

    /// Returns `None` for a case without targeting.
    #[must_use]
    pub fn oracle(&self) -> Option<&Oracle> {
        self.draft.oracle.as_ref()
    }

    /// Builds a bundle and opens its image as a game does.
    pub fn version(&self) -> Result<Version, Box<dyn std::error::Error>> {
        let mut built = emit::bundle(&self.subject, "1.0.0", Provenance::default())?;
        chunk::attach(&self.content, &mut built.manifest, &mut built.blobs)?;
        let image = image::build(&built.manifest, &|digest| built.blobs.get(digest).cloned())?;
        Ok(Version::open_at(1, image, self.scope.clone())?)
    }
}
