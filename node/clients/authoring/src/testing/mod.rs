//! Runs the test cases of a rule set and reports the results.
//!
//! Every case is evaluated twice: by the reference interpreter, and by the compiled fragments in the
//! evaluator that games use. A case passes when both results match the expectation.

mod coverage;
mod excerpt;
pub mod json;
pub mod junit;
mod location;
pub mod text;

use std::time::{Duration, Instant};

use cairn_merkle::Digest;
use cairn_ruleset::cases::{self, Case, Decision};
use cairn_ruleset::emit::Built;
use cairn_ruleset::envelope::MANIFEST_DOMAIN;
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::Source;
use cairn_runtime::live::Live;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use crate::compile;

pub use coverage::{Coverage, Missing};
pub use excerpt::excerpt;
pub use location::Location;

#[derive(Clone, Debug)]
pub struct CaseResult {
    pub test: String,
    /// The row's name, in a table-driven test.
    pub row: Option<String>,
    /// The display name, which combines test and row.
    pub name: String,
    pub location: Location,
    /// Failed expectations; empty if the case passed.
    pub differences: Vec<Mismatch>,
    /// Context fields that the test omits, with their default values.
    pub omitted: Vec<(String, String)>,
    /// For a failed case, the time and timer states that rules read but the test does not set.
    pub implicit: Vec<(String, String)>,
    /// Total time on both backends.
    pub took: Duration,
}

/// A failed expectation.
#[derive(Clone, Debug)]
pub struct Mismatch {
    /// The name of the checked value.
    pub subject: String,
    pub expected: String,
    pub actual: String,
    /// The location of the expectation.
    pub location: Location,
}

#[derive(Debug)]
pub struct Report<'a> {
    pub ruleset: &'a str,
    /// All cases, in source order.
    pub results: &'a [CaseResult],
    /// Present with `--coverage`.
    pub coverage: Option<Coverage>,
    /// Total time, including compilation.
    pub took: Duration,
}

impl Report<'_> {
    #[must_use]
    pub fn failed(&self) -> usize {
        self.results.iter().filter(|result| !result.differences.is_empty()).count()
    }

    #[must_use]
    pub fn passed(&self) -> usize {
        self.results.len() - self.failed()
    }
}

/// Runs every case on both back ends.
///
/// # Errors
/// If the rules exceed a bundle limit, or a backend fails.
pub fn run_cases(
    program: &Program,
    sources: &[Source],
    cases: &[Case],
) -> Result<Vec<CaseResult>, Failure> {
    let compiled = Compiled::new(program)?;
    cases.iter().map(|case| run_case(program, sources, case, &compiled)).collect()
}

fn run_case(
    program: &Program,
    sources: &[Source],
    case: &Case,
    compiled: &Compiled<'_>,
) -> Result<CaseResult, Failure> {
    let began = Instant::now();
    let locate = |span| Location::of(sources, span);
    let reference = cases::interpret(program, case)
        .map_err(|fault| Failure::internal(format!("{}: {fault}", case.name())))?;
    let mut differences: Vec<Mismatch> = (cases::judge(program, case, &reference).into_iter())
        .map(|found| Mismatch {
            subject: found.what,
            expected: found.expected,
            actual: found.actual,
            location: locate(found.span),
        })
        .collect();
    let actual = compiled.decide(case)?;
    if actual != reference {
        // A bug in Cairn, not in the test, but the case must not pass.
        differences.push(Mismatch {
            subject: "compiled fragments".to_owned(),
            expected: "the reference interpreter's result".to_owned(),
            actual: "a different result; please report this rule set".to_owned(),
            location: locate(case.span),
        });
    }
    let implicit = match differences.is_empty() {
        true => Vec::new(),
        false => cases::unsaid(program, case),
    };
    Ok(CaseResult {
        test: case.test.clone(),
        row: case.row.clone(),
        name: case.name(),
        location: locate(case.span),
        differences,
        omitted: cases::left_out(program, case),
        implicit,
        took: began.elapsed(),
    })
}

struct Compiled<'a> {
    program: &'a Program,
    live: Live,
}

impl<'a> Compiled<'a> {
    fn new(program: &'a Program) -> Result<Compiled<'a>, Failure> {
        let built = bundle(program)?;
        let digest = Digest::derive(MANIFEST_DOMAIN, &[&built.manifest.encode()]);
        let live =
            Live::local(&built.manifest, &built.blobs, digest, true).map_err(Failure::internal)?;
        Ok(Compiled { program, live })
    }

    fn decide(&self, case: &Case) -> Result<Decision, Failure> {
        let bytes = cases::context(self.program, case);
        let params = cases::params(self.program, case);
        let outputs = self.live.outputs(case.on, &bytes, &params).map_err(Failure::internal)?;
        let mut decision = Decision::default();
        for (name, slots) in outputs {
            let index = self.program.fragments.iter().position(|def| def.name == name);
            let index = index.ok_or_else(|| {
                Failure::internal(format!("the bundle has a fragment {name} without a source"))
            })?;
            decision.slots.insert(index, slots);
        }
        Ok(decision)
    }
}

fn bundle(program: &Program) -> Result<Built, Failure> {
    compile::bundle(program, "0.0.0", "").map_err(|error| {
        Failure::new(Exit::Findings, format!("the rules cannot be built: {error}"))
            .hint("split the rules into more files, or into two rule sets")
    })
}
