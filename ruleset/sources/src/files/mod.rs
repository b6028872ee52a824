//! Reads and checks the files of a `files` block.

mod copies;
mod environment;
mod formats;
mod globs;
mod listing;
mod private_key;
#[cfg(feature = "schemas")]
mod schemas;
mod secrets;
mod templates;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::path::Path;

use cairn_ruleset::content::FILES_MAX;
use cairn_ruleset::data::{FileSet, Files, Problem};
use cairn_ruleset::limits::BUNDLE_BYTES_MAX;
use cairn_template::syntax::{Format, Text};

use crate::input;
pub(crate) use listing::Listing;
pub use secrets::Secrets;
use templates::Templates;

/// Maximum number of problems reported per block. Errors come first, and the excess is only counted.
const PROBLEMS_MAX: usize = 100;

/// Reads a file, given its path relative to the rule set's folder and a size limit.
type ReadFile<'a> = &'a dyn Fn(&str, u64) -> Result<Vec<u8>, Problem>;

/// Returns an error for `set` if all blocks together exceed a version's file count or size limit.
pub(crate) fn over_limit<'a>(
    set: &FileSet,
    all: impl Iterator<Item = &'a Listing> + Clone,
) -> Option<Problem> {
    let files = all.flat_map(|listing| {
        listing.files.iter().map(move |(path, stamp)| (stamp.length_bytes, listing, path))
    });
    let total = files.clone().fold(0_u64, |sum, (length, ..)| sum.saturating_add(length));
    let message = if files.clone().count() > FILES_MAX {
        format!("the version would have more than {FILES_MAX} files, which is the limit")
    } else if total > BUNDLE_BYTES_MAX as u64 {
        let (length, listing, path) = files.max_by_key(|(length, ..)| *length)?;
        format!(
            "the version's files have {total} bytes, limit {BUNDLE_BYTES_MAX} (64 MiB); the largest \
             is {} with {length} bytes",
            listing.name(path)
        )
    } else {
        return None;
    };
    let help = "narrow the selection with `include` or `exclude`, or split the rule set";
    Some(Problem::error(&set.from, message).help(help))
}

/// Proposes `json_comments` patterns for the files in `folder` that are valid only with them: their paths if
/// they are few and plain, and otherwise their extensions.
#[must_use]
pub fn json_comments(folder: &Path) -> Vec<String> {
    const PATHS_MAX: usize = 3;
    let listing = Listing::of(folder, &FileSet::new("files", "."));
    let needs_pattern = |path: &&String| {
        let check = |allows_comments| {
            let bytes = input::read(&listing.folder.join(path), path, BUNDLE_BYTES_MAX as u64)?;
            Text::decode(path, Format::Json, &bytes)?
                .with_comments(allows_comments)
                .check(&mut Vec::new())
        };
        let is_rejected = Format::of(path) == Some(Format::Json) && check(false).is_err();
        (is_rejected || path.ends_with(".jsonc")) && check(true).is_ok()
    };
    let paths: Vec<&String> = listing.files.keys().filter(needs_pattern).collect();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    let pattern = |path: &&String| match paths.len() <= PATHS_MAX && path.chars().all(is_plain) {
        true => format!("/{path}"),
        false => format!("*.{}", path.rsplit('.').next().unwrap_or_default()),
    };
    paths.iter().map(pattern).collect::<BTreeSet<_>>().into_iter().collect()
}

/// Reads the listed files into `found`, and checks them.
pub(crate) fn read(
    read_file: ReadFile<'_>,
    set: &FileSet,
    listing: Listing,
    allows_secrets: bool,
    found: &mut Files,
) {
    let Files { files, problems, templates: marked, params, .. } = found;
    problems.clone_from(&listing.problems);
    for (path, stamp) in &listing.files {
        let name = listing.name(path);
        match input::read(&listing.folder.join(path), &name, stamp.length_bytes) {
            Ok(bytes) => files.push((path.clone(), bytes)),
            Err(_) if input::Stamp::at(&listing.folder.join(path)) != Some(*stamp) => {
                let problem = Problem::error(name, "the file changed while it was read");
                problems.push(problem.help("run the command again"));
            }
            Err(problem) => problems.push(problem),
        }
    }
    if !allows_secrets {
        problems.extend(secrets::check(set, &listing, files));
    }
    let templates = templates::parse(set, &listing, files, params, problems);
    marked.extend(templates.keys().map(|&path| path.to_owned()));
    match globs::compile(&set.from, &set.unchecked) {
        Ok(unchecked) => {
            let checked = files.iter().filter(|(path, _)| !unchecked.matches(path));
            check(read_file, set, &listing, checked, &templates, problems);
        }
        Err(problem) => problems.push(problem),
    }
    problems.sort_by_key(|problem| problem.is_warning);
    if let Some(first) = problems.get(PROBLEMS_MAX) {
        let message = format!("{} more problems are not shown", problems.len() - PROBLEMS_MAX);
        let mut rest = Problem::error(&set.from, message).help("fix the problems above first");
        rest.is_warning = first.is_warning;
        problems.truncate(PROBLEMS_MAX);
        problems.push(rest);
    }
}

fn check<'a>(
    read_file: ReadFile<'_>,
    set: &FileSet,
    listing: &Listing,
    files: impl Iterator<Item = &'a (String, Vec<u8>)>,
    templates: &Templates<'_>,
    problems: &mut Vec<Problem>,
) {
    let formats = match formats::Formats::new(set) {
        Ok(formats) => formats,
        Err(problem) => return problems.push(problem),
    };
    let mut valid = Vec::new();
    for (path, bytes) in files {
        let name = listing.name(path);
        let Some((format, allows_comments)) = formats.of(path, bytes) else { continue };
        let skeleton = match templates.get(path.as_str()) {
            Some(Some(template)) => Some(template.skeleton()),
            Some(None) => continue,
            None => None,
        };
        let bytes = skeleton.map_or(bytes.as_slice(), |skeleton| skeleton.text.as_bytes());
        let mut found = Vec::new();
        match Text::decode(&name, format, bytes)
            .and_then(|text| text.with_comments(allows_comments).check(&mut found))
        {
            Ok(()) => valid.push((path.as_str(), format, bytes, skeleton)),
            Err(problem) => found.push(problem),
        }
        problems.extend(templates::locate(skeleton, formats::with_severity(path, format, found)));
    }
    #[cfg(feature = "schemas")]
    schemas::validate(read_file, set, listing, &valid, problems);
    #[cfg(not(feature = "schemas"))]
    for (_, schema) in &set.schemas {
        let _ = (read_file, &valid);
        let help = "enable the feature `schemas` of cairn-sources, or run `cairn check`";
        problems.push(Problem::warning(schema, "the schema was not applied").help(help));
    }
}
