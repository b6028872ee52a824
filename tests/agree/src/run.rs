//! Compares a back end with the reference interpreter, and shrinks failing cases.

use std::fmt;

use cairn_ruleset::ir::Program;

use crate::backend::{Backend, BackendError};
use crate::case::{Case, Output};
use crate::input::Input;

/// Maximum number of shrink attempts per difference. Each may run `rustc`.
const TRIES_MAX: usize = 300;

/// A mismatch between a back end and the reference interpreter.
#[derive(Clone, Debug)]
pub struct Difference {
    pub backend: Backend,
    /// The rule set's seed.
    pub seed: u64,
    /// Number of inputs per fragment.
    pub input_count: usize,
    /// The rule set's source, after any shrinking.
    pub source: String,
    /// Number of expressions and blocks in `source`.
    pub size: usize,
    pub fragment: String,
    pub input: Input,
    /// The reference interpreter's output.
    pub expected: Output,
    /// The back end's output.
    pub actual: Output,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Difference { backend, seed, input_count, .. } = self;
        writeln!(f, "{} differs from the interpreter on seed {seed}", backend.name())?;
        writeln!(f, "\n{}", self.source)?;
        writeln!(f, "fragment {}", self.fragment)?;
        writeln!(f, "input    {:?}", self.input)?;
        writeln!(f, "expected {:?}", self.expected)?;
        writeln!(f, "actual   {:?}", self.actual)?;
        let name = backend.name();
        write!(
            f,
            "repeat: cargo xtask agree --seed {seed} --programs 1 --inputs {input_count} --backends {name}"
        )
    }
}

/// Returns the first difference of every failing case.
pub fn compare(backend: Backend, cases: &[Case]) -> Result<Vec<Difference>, BackendError> {
    let mut outputs = backend.evaluate(cases)?.into_iter();
    let mut found = Vec::new();
    for case in cases {
        let mut first = None;
        for unit in &case.units {
            for (input, expected) in unit.inputs.iter().zip(&unit.expected) {
                let actual = outputs.next().flatten();
                if first.is_none() && actual != *expected {
                    first = Some(Difference {
                        backend,
                        seed: case.seed,
                        input_count: case.input_count,
                        source: case.source(),
                        size: case.draft.size(),
                        fragment: unit.name.clone(),
                        input: input.clone(),
                        expected: expected.clone(),
                        actual,
                    });
                }
            }
        }
        found.extend(first);
    }
    Ok(found)
}

/// Shrinks a failing case for as long as a smaller rule set still fails. `mutate` is the mutation that a test
/// applied to the case, if any.
pub fn shrink(
    difference: Difference,
    case: &Case,
    mutate: &dyn Fn(&mut Program),
) -> Result<Difference, BackendError> {
    let mut best = difference;
    let mut draft = case.draft.clone();
    let mut tries = 0;
    'again: loop {
        for smaller in draft.shrink_candidates() {
            if smaller.size() >= draft.size() || tries == TRIES_MAX {
                continue;
            }
            let Some(program) = smaller.compile() else { continue };
            tries += 1;
            let case = Case::build(best.seed, smaller.clone(), &program, case.input_count, mutate);
            if let Some(shrunk) = compare(best.backend, &[case])?.pop() {
                best = shrunk;
                draft = smaller;
                continue 'again;
            }
        }
        return Ok(best);
    }
}
