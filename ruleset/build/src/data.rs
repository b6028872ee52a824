//! Row types for data tables, and accessors for text and list parameters, from a build script.

use std::path::{Path, PathBuf};

use cairn_ruleset::content::chunk;
use cairn_ruleset::contents::Contents;
use cairn_ruleset::lang::{self, Options};
use cairn_ruleset::manifest::Provenance;
use cairn_ruleset::{codegen, emit};
use cairn_sources::{Folder, Which};

use crate::BuildError;

/// Writes the row types and the text and list parameters of the rules under `folder` to `OUT_DIR/data.rs`,
/// and prints `rerun-if-changed` for every input.
///
/// The file declares a module `data`, or nothing if the rule set has no such content. The types read a live
/// version, so the crate that includes the file must depend on `cairn-sdk`.
pub fn data(folder: impl AsRef<Path>) -> Result<PathBuf, BuildError> {
    let out = std::env::var_os("OUT_DIR").ok_or(BuildError::NoOutDir)?;
    let path = Path::new(&out).join("data.rs");
    let text = module(folder.as_ref())?;
    std::fs::write(&path, text)
        .map_err(|source| BuildError::Write { path: path.clone(), source })?;
    Ok(path)
}

fn module(folder: &Path) -> Result<String, BuildError> {
    let found = cairn_sources::find(folder, Which::Rules)?;
    let sources: Vec<_> = found.iter().map(|found| found.source.clone()).collect();
    let inputs = Folder::new(folder);
    let compiled = lang::compile(&sources, &inputs, Options::default());
    let rule_files = found.into_iter().map(|found| found.path);
    for path in rule_files.chain([folder.to_owned()]).chain(inputs.into_snapshot().paths()) {
        println!("cargo::rerun-if-changed={}", path.display());
    }
    let Some(program) = compiled.tested.checked.program else {
        // Compile again to report each error with its location.
        crate::program(folder)?;
        return Err(BuildError::Rules("the rules changed during the build".to_owned()));
    };
    let mut built = emit::bundle(&program, "0.0.0", Provenance::default()).map_err(invalid)?;
    chunk::attach(&compiled.content, &mut built.manifest, &mut built.blobs).map_err(invalid)?;
    let contents = Contents::of_bundle(&built.manifest, &built.blobs).map_err(invalid)?;
    Ok(codegen::rust_data(&contents).unwrap_or_default())
}

fn invalid(error: impl std::error::Error) -> BuildError {
    BuildError::Rules(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_becomes_row_types_and_a_bad_cell_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(dir.path().join(name), text).unwrap();
        write("a.rules.hcl", "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\n");
        assert_eq!(module(dir.path()).unwrap(), "");

        let table = "data_table \"levels\" {\n  from = \"levels.csv\"\n  key = \"level\"\n  \
                     column \"level\" { type = int }\n}\n";
        write("b.rules.hcl", table);
        write("levels.csv", "level\n1\n");
        let text = module(dir.path()).unwrap();
        assert!(text.contains("pub fn row(&self, key: i64) -> Option<LevelsRow<'_>>"), "{text}");

        write("levels.csv", "level\n1\nx\n");
        let error = module(dir.path()).unwrap_err().to_string();
        assert!(error.contains("levels.csv:3"), "{error}");
    }
}
