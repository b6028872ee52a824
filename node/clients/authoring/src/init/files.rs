//! `cairn init --files`: declares an existing folder as a rule set's plain files.

use std::fs;
use std::path::{Component, Path, PathBuf};

use cairn_ruleset::import;
use cairn_ruleset::lang::{SUFFIX, Source};
use cairn_sources::{Secrets, SourcesError};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;

use crate::local;

/// Generates the source file of a new rule set `name` in `folder`, which need not exist yet. Also returns the
/// files that it excludes.
///
/// # Errors
/// Exit code 2 if `content_dir` is not a folder, contains `folder`, or is outside the parent of `folder`; 7
/// if `folder` has rules.
pub(super) fn source(
    folder: &Path,
    name: &str,
    content_dir: &Path,
) -> Result<(Source, Secrets), Failure> {
    let (block, secrets) = block(folder, content_dir)?;
    match cairn_sources::read(folder) {
        Err(SourcesError::Missing { .. } | SourcesError::Empty { .. }) => {}
        Err(error) => return Err(local::unreadable(folder, &error)),
        Ok(_) => {
            let message = format!("{} already contains rules", folder.display());
            return Err(Failure::new(Exit::Conflict, message).hint(format!(
                "nothing was written; name a new folder, or add this to a rule file:\n\n{block}"
            )));
        }
    }
    let head = format!("ruleset \"{name}\" {{\n  dialect = 1\n  context = \"{name}@1\"\n}}\n");
    Ok((Source { name: format!("files{SUFFIX}"), text: format!("{head}\n{block}") }, secrets))
}

/// Returns the commands that check and publish the rule set `name` in `folder`.
pub(super) fn next_steps(name: &str, folder: &str) -> String {
    let watch = super::watch_command(name, folder);
    format!(
        "cairn check {folder}\n  {watch}\n\
         on a fleet, with CAIRN_ADDR and CAIRN_KEYS set:\n  \
         cairn publish {folder} --version 1.0.0\n  cairn rollout 1.0.0 --channel {name}/prod --reason \"first version\""
    )
}

fn block(folder: &Path, content_dir: &Path) -> Result<(String, Secrets), Failure> {
    let display = content_dir.display();
    let real = fs::canonicalize(content_dir)
        .and_then(|real| fs::read_dir(&real).map(|_| real))
        .map_err(|error| {
            Failure::usage(format!("cannot read the folder {display}: {error}"))
                .hint("pass --files the folder that holds your configuration")
        })?;
    let base = resolve(folder)
        .map_err(|error| Failure::usage(format!("cannot read {}: {error}", folder.display())))?;
    let sibling_hint = || {
        let parent = cairn_sources::shown(real.parent().unwrap_or(&real)).join("my-config");
        let (parent, content_dir) = (super::quoted(&parent), super::quoted(content_dir));
        format!("put the rule set beside it: `cairn init {parent} --files {content_dir}`")
    };
    if base.starts_with(&real) {
        let message =
            format!("the rule set would be written into {display}, which stays unchanged");
        return Err(Failure::usage(message).hint(sibling_hint()));
    }
    let within = real.strip_prefix(&base).map(Path::to_owned).ok();
    let from =
        within.or_else(|| Some(Path::new("..").join(real.strip_prefix(base.parent()?).ok()?)));
    let from = from.ok_or_else(|| {
        Failure::usage(format!("{display} is not below {} or its parent", folder.display()))
            .hint(sibling_hint())
    })?;
    let is_plain = |from: &String| {
        !from.contains(|c: char| c.is_control() || "\"\\:".contains(c))
            && !from.contains("${")
            && !from.contains("%{")
    };
    let from =
        from.to_str().map(|_| cairn_platform::with_slashes(&from)).filter(is_plain).ok_or_else(
            || {
                Failure::usage(format!("the path {display} cannot be written in a rule file"))
                    .hint("rename the folder: use UTF-8, and none of \" \\ : ${ %{")
            },
        )?;
    let name = import::distinct_word(&real.file_name().unwrap_or_default().to_string_lossy());
    let comments = match &cairn_sources::json_comments(&real)[..] {
        [] => String::new(),
        patterns => format!("\n  json_comments = {patterns:?}\n"),
    };
    let secrets = Secrets::in_folder(&real);
    let exclude = match secrets.is_empty() {
        true => String::new(),
        false => format!("\n  # These may hold secrets.\n  {}\n", secrets.exclusion()),
    };
    let block = format!(
        "# Every version carries this folder byte for byte, as {name}/PATH. Versions are signed, not secret:\n\
         # `exclude` files with passwords, or list them in `templates` and use placeholders.\n\
         files \"{name}\" {{\n  from = \"{from}\"\n{exclude}{comments}}}\n"
    );
    Ok((block, secrets))
}

/// The real path of a folder whose last components may not exist.
fn resolve(folder: &Path) -> std::io::Result<PathBuf> {
    let mut real = PathBuf::new();
    for component in std::path::absolute(folder)?.components() {
        match component {
            Component::ParentDir => drop(real.pop()),
            other => real.push(other),
        }
        // A drive without its root, such as `C:`, names that drive's working directory.
        if !matches!(component, Component::Prefix(_)) && real.exists() {
            real = fs::canonicalize(real)?;
        }
    }
    Ok(real)
}
