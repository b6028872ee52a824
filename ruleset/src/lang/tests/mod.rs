//! Black-box tests of the compiler front end, through [`check`](super::check).

mod case_limits;
mod cases;
mod constant_conditions;
mod content;
mod content_ide;
mod errors;
mod foreign_syntax;
mod format;
mod hcl;
mod help;
mod limits;
mod lookups;
mod loot_odds;
mod lowering;
mod mistakes;
mod overrides;
mod repairs;
mod targeting;
mod trace;
mod unevaluated;

use super::{Checked, Code, Source, check, line_col};
use crate::ir::Program;

/// A rule set that uses every language feature.
const GAME: &str = include_str!("game.rules.hcl");

/// A minimal rule set that tests add declarations to.
const BASE: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
enum "zone" { values = ["meadow", "crypt"] }
trigger "kill" {
  fields = { level = int(1, 100), zone = zone, bonus = decimal(0.0, 5.0), flag = bool }
}
trigger "claim" {
  fields = { level = int(50, 60) }
}
timer "night" {
  every    = "1h"
  duration = "10m"
}
param "factor" {
  type    = int
  default = 5
  range   = [0, 10]
}
loot_table "gold" {
  entry "coin" { weight = 1 }
}
"#;

fn source(name: &str, text: &str) -> Source {
    Source { name: name.to_owned(), text: text.to_owned() }
}

/// Checks `text` as a second file next to [`BASE`].
fn check_with_base(text: &str) -> Checked {
    check(&[source("a_base.rules.hcl", BASE), source("b.rules.hcl", text)])
}

/// Formats each diagnostic for `text` as `C0405 3:7 message`, in order.
fn diagnostic_lines(text: &str) -> Vec<String> {
    let checked = check_with_base(text);
    assert_eq!(checked.program.is_none(), checked.errors().next().is_some());
    // Fixtures may have unused declarations.
    let relevant = checked.diagnostics.iter().filter(|diagnostic| diagnostic.code != Code::Unused);
    let lines = relevant.map(|diagnostic| {
        let text = if diagnostic.span.file == 1 { text } else { BASE };
        let (line, column) = line_col(text, diagnostic.span.start);
        assert!(!diagnostic.cause.is_empty() && !diagnostic.help.is_empty(), "{diagnostic:?}");
        assert!(
            diagnostic.span.start <= diagnostic.span.end
                && diagnostic.span.end as usize <= text.len()
        );
        format!("{} {line}:{column} {}", diagnostic.code, diagnostic.message)
    });
    lines.collect()
}

/// Compiles `sources`, and panics on errors.
fn program(sources: &[Source]) -> Program {
    let checked = check(sources);
    match checked.program {
        Some(program) => program,
        None => panic!("{:#?}", checked.diagnostics),
    }
}
