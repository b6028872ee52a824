//! Compiles rules to Rust source in a build script, for games that embed them.
//!
//! In `build.rs`:
//!
//! ```no_run
//! if let Err(error) = cairn_build::rules("rules") {
//!     panic!("{error}");
//! }
//! ```
//!
//! and in the crate, which may be `no_std`:
//!
//! ```ignore
//! include!(concat!(env!("OUT_DIR"), "/rules.rs"));
//! ```
//!
//! The file declares one module, named after the rule set; see [`cairn_ruleset::emit::rust`].
//!
//! The module has the table cells that rules look up, but no plain files, table rows, or text and list
//! parameters; the SDK reads those from a version. Table sources and plain files are checked as by `cairn check`,
//! except for JSON Schemas, and an edit to them runs the build script again.
#![warn(missing_docs)]

mod data;

use std::path::{Path, PathBuf};

use cairn_ruleset::emit::rust;
use cairn_ruleset::ir::Program;
use cairn_ruleset::lang::{self, Diagnostic, Options, Severity, Source, line_col};
use cairn_ruleset::targeting::Targeting;
use cairn_sources::{Folder, Found, SourcesError, Which};
pub use data::data;

/// A failure to generate code. The output of any earlier build is left in place.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The module cannot be written.
    #[error("{path}: {source}")]
    Write {
        /// The output path.
        path: PathBuf,
        /// The underlying I/O error.
        source: std::io::Error,
    },
    /// The rule files cannot be read. `cairn build` reports the same error.
    #[error(transparent)]
    Sources(#[from] SourcesError),
    /// The caller is not a Cargo build script.
    #[error("OUT_DIR is not set: call this from a build script")]
    NoOutDir,
    /// The rules do not compile. Holds one line per error; `cairn check` prints more detail.
    #[error("{0}")]
    Rules(String),
}

/// Compiles the rules under `folder` (relative to the crate) to `OUT_DIR/rules.rs`, and prints
/// `rerun-if-changed` for every input.
pub fn rules(folder: impl AsRef<Path>) -> Result<PathBuf, BuildError> {
    let folder = folder.as_ref();
    println!("cargo::rerun-if-changed={}", folder.display());
    let out = std::env::var_os("OUT_DIR").ok_or(BuildError::NoOutDir)?;
    let path = Path::new(&out).join("rules.rs");
    let found = cairn_sources::find(folder, Which::Rules)?;
    // Cargo already watches the folder, but not files imported from outside it.
    for external in found.iter().filter(|found| found.source.name.starts_with("../")) {
        println!("cargo::rerun-if-changed={}", external.path.display());
    }
    let inputs = Folder::new(folder);
    let program = compile(&found, &inputs);
    let inputs = inputs.into_snapshot();
    for input in inputs.paths() {
        println!("cargo::rerun-if-changed={}", input.display());
    }
    let sources: Vec<Source> = found.iter().map(|found| found.source.clone()).collect();
    for warning in inputs.overlooked(folder, &sources) {
        println!("cargo::warning={}: {warning}; {}", folder.display(), warning.hint());
    }
    let (program, targeting) = program?;
    let text = rust::module_with_targeting(&program, &targeting);
    std::fs::write(&path, text)
        .map_err(|source| BuildError::Write { path: path.clone(), source })?;
    Ok(path)
}

/// Compiles the rules under `folder`, and their imports, to a checked program. Fails if its values depend on the
/// player or the time, which a program alone does not record.
pub fn program(folder: &Path) -> Result<Program, BuildError> {
    let (program, targeting) = program_with_targeting(folder)?;
    let message =
        "the rules depend on audiences or scheduled overrides; use `program_with_targeting`";
    targeting.slots.is_empty().then_some(program).ok_or_else(|| BuildError::Rules(message.into()))
}

/// As [`program`], with the audiences, experiments and targeted overrides.
pub fn program_with_targeting(folder: &Path) -> Result<(Program, Targeting), BuildError> {
    compile(&cairn_sources::find(folder, Which::Rules)?, &Folder::new(folder))
}

fn compile(found: &[Found], inputs: &Folder) -> Result<(Program, Targeting), BuildError> {
    let sources: Vec<Source> = found.iter().map(|found| found.source.clone()).collect();
    let compiled = lang::compile(&sources, inputs, Options::default());
    let checked = compiled.tested.checked;
    let Some(program) = checked.program else {
        let errors = checked.diagnostics.iter().filter(|one| one.severity == Severity::Error);
        let lines: Vec<_> = errors.map(|one| render(&checked.files, found, one)).collect();
        return Err(BuildError::Rules(lines.join("\n")));
    };
    Ok((program, compiled.targeting))
}

/// Formats a diagnostic as `rules/crypt.rules.hcl:12:3: C0412: message; help`.
fn render(files: &[String], found: &[Found], error: &Diagnostic) -> String {
    let name = files.get(error.span.file as usize);
    let Some(found) = found.iter().find(|found| Some(&found.source.name) == name) else {
        return format!("{}: {}", error.code, error.message);
    };
    let (line, column) = line_col(&found.source.text, error.span.start);
    let path = cairn_sources::shown(&found.path);
    format!("{}:{line}:{column}: {}: {}; {}", path.display(), error.code, error.message, error.help)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAIN: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n";

    /// Creates a temporary directory with `files` relative to its `rules` subfolder.
    fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join("rules").join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        dir
    }

    fn build(dir: &tempfile::TempDir) -> Result<Program, String> {
        program(&dir.path().join("rules")).map_err(|error| error.to_string())
    }

    #[track_caller]
    fn assert_rejected(dir: &tempfile::TempDir, part: &str) {
        let reason = build(dir).expect_err("the build should fail");
        assert!(reason.contains(part), "no {part:?} in {reason}");
    }

    #[test]
    fn imports_are_followed_and_hidden_files_are_not_read() {
        let main = format!(
            "{MAIN}import \"../shared/t.rules.hcl\" {{}}\nrule \"r\" {{\n  on = kill\n  emit \"a\" {{}}\n}}\n"
        );
        let dir = folder(&[
            ("a.rules.hcl", &main),
            (".hidden.rules.hcl", "not a rule"),
            ("../shared/t.rules.hcl", "import \"u.rules.hcl\" {}\n"),
            ("../shared/u.rules.hcl", "trigger \"kill\" { fields = {} }\n"),
        ]);
        let found = build(&dir).unwrap();
        assert_eq!(found.triggers.len(), 1);
        std::fs::remove_file(dir.path().join("shared/u.rules.hcl")).unwrap();
        assert_rejected(&dir, "C1003");
    }

    #[test]
    fn table_sources_and_plain_files_are_read() {
        let main = format!(
            "{MAIN}files \"c\" {{ from = \"../c\" }}\ndata_table \"t\" {{\n  from = \"t.csv\"\n  \
             key = \"id\"\n  column \"id\" {{ type = int }}\n}}\n"
        );
        let with =
            |json, csv| folder(&[("a.rules.hcl", &main), ("../c/a.json", json), ("t.csv", csv)]);
        build(&with("{}", "id\n1\n")).unwrap();
        assert_rejected(&with("{\n]", "id\n1\n"), "../c/a.json:2:1: invalid JSON");
        assert_rejected(&with("{}", "id\n1\nx\n"), "t.csv:3");
    }

    #[test]
    fn symlinks_and_folders_without_rules_are_rejected() {
        let dir = folder(&[("a.rules.hcl", MAIN), ("../other.rules.hcl", "")]);
        let link = dir.path().join("rules/b.rules.hcl");
        std::os::unix::fs::symlink(dir.path().join("other.rules.hcl"), link).unwrap();
        assert_rejected(&dir, "b.rules.hcl: not a regular file");
        assert_rejected(&folder(&[("README.md", "")]), "no *.rules.hcl file in");
        assert!(matches!(
            program(Path::new("/nowhere")),
            Err(BuildError::Sources(SourcesError::Missing { .. }))
        ));
    }

    #[test]
    fn targeting_cannot_be_ignored() {
        let param = "param \"p\" {\ntype = bool\ndefault = false\noverride {\n\
                     from = \"2027-01-01T00:00:00Z\"\nvalue = true\n}\n}\n";
        let dir = folder(&[("a.rules.hcl", &format!("{MAIN}{param}"))]);
        assert_rejected(&dir, "program_with_targeting");
        let (program, targeting) = program_with_targeting(&dir.path().join("rules")).unwrap();
        let text = rust::module_with_targeting(&program, &targeting);
        for item in ["pub fn at(", "pub const DEFAULT", "Default for Params"] {
            assert!(rust::module(&program).contains(item) && !text.contains(item), "{item}");
        }
    }

    #[test]
    fn errors_include_their_location() {
        let dir = folder(&[(
            "a.rules.hcl",
            &format!("{MAIN}rule \"r\" {{\n  on = kil\n  emit \"a\" {{}}\n}}\n"),
        )]);
        assert_rejected(&dir, "a.rules.hcl:6:8: C0405: ");
    }
}
