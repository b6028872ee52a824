//! Compiles a version for `cairn publish`, and warns of what its author probably did not mean to publish.

use std::path::Path;

use cairn_cli::output;
use cairn_ruleset::cases;
use cairn_ruleset::lang::Options;
use cairn_types::failure::Failure;
use cairn_types::text::{name_list, plural, sanitize};

use crate::compile::{self, Compilation};
use crate::local;

/// Like [`local::check`]. Editors' copies and failing tests are named on standard error, and stop nothing.
pub fn check(path: &Path) -> Result<Compilation, Failure> {
    let warn = |text: String, hint: &str| {
        output::note(&format!("warning: {}\n  hint: {hint}", sanitize(&text)))
    };
    let tested = cairn_sources::read_with_tests(path).ok();
    let tested = tested.map(|sources| compile::check_at(path, sources, Options::CASES));
    let compiled = match tested.filter(|compiled| compiled.program.is_some()) {
        Some(compiled) => {
            local::warn_ignored(&compiled.inputs.overlooked(path, &compiled.sources));
            compiled
        }
        None => {
            let compiled = local::check(path)?;
            if compiled.program.is_some() {
                warn(
                    "the rule tests have errors, and did not run".to_owned(),
                    "`cairn test` shows them",
                );
            }
            compiled
        }
    };
    let Some(program) = &compiled.program else { return Ok(compiled) };
    let failing = compiled.cases.iter().filter(|case| {
        !cases::interpret(program, case)
            .is_ok_and(|result| cases::judge(program, case, &result).is_empty())
    });
    let failing = Vec::from_iter(failing.map(|case| format!("“{}”", case.name())));
    if !failing.is_empty() {
        let count = plural(failing.len(), "failing rule test");
        warn(
            format!("this version has {count}: {}", name_list(&failing)),
            "`cairn test` shows why",
        );
    }
    let copies = Vec::from_iter(compiled.inputs.editor_copies());
    if !copies.is_empty() {
        warn(
            format!(
                "this version carries an editor's swap or backup files: {}",
                name_list(&copies)
            ),
            "delete or `exclude` them, and publish another version; a secret in them is now stored in the fleet",
        );
    }
    Ok(compiled)
}
