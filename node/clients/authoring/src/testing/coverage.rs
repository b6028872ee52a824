//! Clause coverage of the tests.

use std::fmt::Write as _;

use cairn_ruleset::cases::{Case, Coverage as Seen, Kind};
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{Source, Trace};
use cairn_types::failure::Failure;
use serde::Serialize;

use super::{Location, excerpt};

/// A clause that the tests have not evaluated to both true and false.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Missing {
    /// The clause's rule, or `table.entry`.
    pub owner: String,
    #[serde(flatten)]
    pub location: Location,
    /// The source text on one line, possibly truncated.
    pub text: String,
    /// `when`, `side` (an operand of `&&` or `||`), or `choice`.
    pub kind: &'static str,
    pub seen_true: bool,
    pub seen_false: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Coverage {
    /// Number of covered outcomes.
    pub seen: usize,
    /// Number of possible outcomes: two per clause.
    #[serde(rename = "ways")]
    pub total: usize,
    /// Clauses with an uncovered outcome.
    pub missing: Vec<Missing>,
}

impl Coverage {
    /// Evaluates every clause for every case.
    ///
    /// # Errors
    /// If the rule set is too large to trace.
    pub fn of(
        program: &Program,
        sources: &[Source],
        trace: &Trace,
        cases: &[Case],
    ) -> Result<Coverage, Failure> {
        if !trace.complete {
            return Err(Failure::usage("the rule set is too large for --coverage")
                .hint("run it on a directory with fewer of its files"));
        }
        let mut seen = Seen::new(program, trace);
        for case in cases {
            seen.see(program, case).map_err(|fault| Failure::internal(fault.to_string()))?;
        }
        let (count, total) = seen.seen();
        let missing = seen.clauses.iter().filter(|clause| clause.trues == 0 || clause.falses == 0);
        let missing = missing.map(|clause| Missing {
            owner: clause.owner.clone(),
            location: Location::of(sources, clause.span),
            text: excerpt(sources, clause.span),
            kind: match clause.kind {
                Kind::Whole => "when",
                Kind::Side => "side",
                Kind::Choice => "choice",
            },
            seen_true: clause.trues > 0,
            seen_false: clause.falses > 0,
        });
        Ok(Coverage { seen: count, total, missing: missing.collect() })
    }

    /// Appends the uncovered clauses, grouped by rule. A rule that no case reaches takes one line.
    pub(super) fn show(&self, text: &mut String) {
        let mut rest = &self.missing[..];
        while let Some(first) = rest.first() {
            let count = rest.iter().take_while(|one| one.owner == first.owner).count();
            let (own, others) = rest.split_at(count);
            rest = others;
            let never = |one: &&Missing| !one.seen_true && !one.seen_false;
            if own.iter().all(|one| never(&one)) {
                let _ = writeln!(text, "{}: no test reaches it  ({})", first.owner, first.location);
                continue;
            }
            let _ = writeln!(text, "{}:", first.owner);
            for one in own {
                let gap = match (one.seen_true, one.seen_false) {
                    (true, _) => "never false",
                    (_, true) => "never true",
                    _ => "never seen",
                };
                let _ = writeln!(text, "        {}  {gap}  {}", one.location, one.text);
            }
        }
        let percent = (100 * self.seen).checked_div(self.total).unwrap_or(100);
        let _ = writeln!(
            text,
            "\ncoverage: {} of {} clause outcomes, {percent} %; each clause can be true and false",
            self.seen, self.total
        );
    }
}
