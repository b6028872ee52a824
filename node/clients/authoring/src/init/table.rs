//! `cairn init --table`: writes the declaration of a data table for an existing source.

use std::fs;
use std::path::{Path, PathBuf};

use cairn_cli::output::{self, Format};
use cairn_ruleset::data::{Problem, SOURCE_BYTES_MAX, TableSpec};
use cairn_ruleset::import;
use cairn_ruleset::lang::{Options, SUFFIX, Source};
use cairn_sources::{Folder, SourcesError};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use serde::Serialize;

use crate::compile::Compilation;
use crate::import::write;
use crate::{compile, local};

#[derive(Serialize)]
struct Document<'a> {
    ruleset: &'a str,
    folder: String,
    files: [&'a str; 1],
    table: &'a str,
    notes: &'a [String],
}

/// Adds one rule file for `files`, at least one, to `folder`. It includes a `ruleset` block if the folder has no rule set yet.
///
/// # Errors
/// Exit code 2 for a path that is missing or outside the parent of `folder`, 3 for a source without a valid
/// table, 7 if the rule file exists. Nothing is written on error.
pub(super) fn run(
    folder: &Path,
    files: &[PathBuf],
    spec: TableSpec,
    format: Format,
) -> Result<Exit, Failure> {
    let is_new = !folder.exists();
    fs::create_dir_all(folder).map_err(|error| {
        Failure::internal(format!("cannot create {}: {error}", folder.display()))
    })?;
    let outcome = add(folder, files, spec, format);
    if outcome.is_err() && is_new {
        // Best-effort cleanup: the original error takes precedence.
        let _ = fs::remove_dir(folder);
    }
    outcome
}

fn add(
    folder: &Path,
    files: &[PathBuf],
    mut spec: TableSpec,
    format: Format,
) -> Result<Exit, Failure> {
    let resolve = |path: &Path| {
        fs::canonicalize(path).map_err(|error| {
            Failure::usage(format!("cannot read {}: {error}", path.display()))
                .hint("check the path")
        })
    };
    let base = resolve(folder)?;
    for file in files {
        let from = relative(&base, &resolve(file)?).ok_or_else(|| {
            Failure::usage(format!(
                "a rule set in {} cannot reach {}",
                folder.display(),
                file.display()
            ))
            .hint("move the file into that folder or beside it, or name the file's own folder")
        })?;
        spec.more_files.push(from);
    }
    let (file, paths) = (&files[0], spec.more_files.clone());
    spec.from = spec.more_files.remove(0);
    let existing = match cairn_sources::read(folder) {
        Err(SourcesError::Empty { .. } | SourcesError::TestsOnly { .. }) => None,
        sources => import::ruleset(&sources.map_err(|error| local::unreadable(folder, &error))?),
    };

    let invalid = |problem: Problem| {
        let file = &files[paths.iter().position(|from| *from == problem.file).unwrap_or(0)];
        let problem = Problem::error(file.display().to_string(), problem.message)
            .at(problem.line, problem.column)
            .help(problem.help.unwrap_or_else(|| "nothing was written".to_owned()));
        let mut hint = problem.help.clone().unwrap_or_default();
        for name in ["sheet", "encoding", "records"] {
            hint = hint.replace(&format!("`{name} = \"…\"`"), &format!("--{name}"));
        }
        Failure::new(Exit::Findings, problem.to_string()).hint(hint)
    };
    let is_readable = |file: fs::Metadata| file.is_file() && file.len() <= SOURCE_BYTES_MAX as u64;
    if spec.records.is_empty() && fs::metadata(file).is_ok_and(is_readable) {
        // The proposal reports read errors.
        let text = fs::read_to_string(file).unwrap_or_default();
        spec.records = import::records_path(&spec.from, &text).map_err(invalid)?;
    }
    let stem = file.file_stem().unwrap_or_default().to_string_lossy();
    let table = import::distinct_word(spec.sheet.as_deref().unwrap_or(&stem));
    spec.def.name.clone_from(&table);
    let declaration = import::propose(spec, &Folder::new(folder)).map_err(invalid)?;

    let default_name = || import::word(&base.file_name().unwrap_or_default().to_string_lossy());
    let ruleset = existing.as_ref().map_or_else(default_name, |(name, _)| name.clone());
    let head =
        format!("ruleset \"{ruleset}\" {{\n  dialect = 1\n  context = \"{ruleset}@1\"\n}}\n\n");
    let mut source = Source { name: format!("{table}{SUFFIX}"), text: head + &declaration.text };
    // Compile the new file alone, to detect malformed rows regardless of other files' errors. Misread cells
    // only warn here, because accepting one takes an edit of this declaration.
    let compiled = compile::check_at(folder, vec![source.clone()], Options::EARLIER);
    if compiled.program.is_none() {
        return Err(local::invalid_rules(file, &compiled));
    }
    if !compiled.diagnostics.is_empty() {
        let Compilation { sources, diagnostics, problems, .. } = &compiled;
        output::note(crate::diagnostics::render(sources, diagnostics, problems, false).trim_end());
    }
    if existing.is_some() {
        source.text = declaration.text;
    }
    write::files(folder, std::slice::from_ref(&source), false).map_err(
        |failure| match failure.exit {
            Exit::Conflict => failure.hint("nothing was written; rename or remove that file"),
            _ => failure,
        },
    )?;

    match format {
        Format::Json => output::json(&Document {
            ruleset: &ruleset,
            folder: folder.display().to_string(),
            files: [&source.name],
            table: &table,
            notes: &declaration.notes,
        })?,
        Format::Table => {
            output::line(&format!("{}:\n\n{}", folder.join(&source.name).display(), source.text));
            let cells =
                declaration.first_row.iter().map(|(name, value)| format!("{name} = {value}"));
            output::line(&format!("first row: {}", Vec::from_iter(cells).join(", ")));
            output::line(&format!(
                "next: review the types, add ranges and references, and run `cairn check {}`",
                folder.display()
            ));
        }
    }
    Ok(Exit::Ok)
}

/// The path of `file` from `folder`, if it is below that folder or its parent.
fn relative(folder: &Path, file: &Path) -> Option<String> {
    let path = match file.strip_prefix(folder) {
        Ok(below) => below.to_owned(),
        Err(_) => Path::new("..").join(file.strip_prefix(folder.parent()?).ok()?),
    };
    path.to_str().map(|_| cairn_platform::with_slashes(&path))
}
