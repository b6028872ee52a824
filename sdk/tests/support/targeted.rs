//! A rule set with values by player and time.

use std::sync::Arc;

use cairn_ruleset::data::{FileSet, Files, Grid, Inputs, Problem};
use cairn_ruleset::emit::{self, Built};
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{self, Options, Source};
use cairn_ruleset::manifest::Provenance;

/// A start of the timer `night`: Friday, 2026-01-09T20:00:00+01:00.
pub(crate) const NIGHT_MS: i64 = 1_767_985_200_000;

/// A second fragment of the same trigger, so that machine code runs as a chain.
const SECOND: &str = r#"rule "echo" {
  on = wave
  emit "echo" { code = param.season * 10 + param.spawns }
}
"#;

struct NoFiles;

impl Inputs for NoFiles {
    fn table(&self, from: &str, _: Option<&str>) -> Result<Arc<Grid>, Problem> {
        unreachable!("the rules do not read {from}")
    }

    fn files(&self, set: &FileSet) -> Files {
        unreachable!("the rules do not read {}", set.from)
    }
}

pub(crate) fn build() -> (Program, Built) {
    let sources = [("a", include_str!("../golden/targeting.rules.hcl")), ("b", SECOND)];
    let sources = sources
        .map(|(name, text)| Source { name: format!("{name}.rules.hcl"), text: text.to_owned() });
    let compiled = lang::compile(&sources, &NoFiles, Options::default());
    let checked = compiled.tested.checked;
    let program = checked.program.unwrap_or_else(|| panic!("{:?}", checked.diagnostics));
    let provenance = Provenance { revision: "test".into(), builder: "test".into() };
    let mut built = emit::bundle(&program, "1.0.0", provenance).expect("a program that builds");
    cairn_sdk::content::chunk::attach(&compiled.content, &mut built.manifest, &mut built.blobs)
        .expect("content");
    (program, built)
}
