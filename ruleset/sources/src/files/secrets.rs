//! Finds the files of a `files` block that may hold secrets. They fail the build until they are excluded or listed
//! by name. They are never left out automatically, because a release would then delete them on servers.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use cairn_ruleset::data::{FileSet, Problem};
use cairn_ruleset::limits::BUNDLE_BYTES_MAX;
use cairn_template::Patterns;

use super::globs::Named;
use super::{Listing, copies, environment, globs, private_key};
use crate::input;

const PRIVATE_KEY: &str = "a private key";

/// The files and folders that may hold secrets, by their paths, each with the reason.
#[derive(Clone, Debug, Default)]
pub struct Secrets(BTreeMap<String, String>);

impl Secrets {
    /// Examines all files in `folder`, except those that cannot be read.
    #[must_use]
    pub fn in_folder(folder: &Path) -> Secrets {
        let set = FileSet::new("files", ".");
        let listing = Listing::of(folder, &set);
        let read = |path| input::read(&listing.folder.join(path), "", BUNDLE_BYTES_MAX as u64);
        let files = listing.files.keys().filter_map(|path| Some((path.as_str(), read(path).ok()?)));
        Secrets::find(&set, files)
    }

    /// Returns whether nothing was found.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the `exclude` attribute that leaves them out.
    #[must_use]
    pub fn exclusion(&self) -> String {
        self.attribute("exclude", &[])
    }

    fn find<'a>(
        set: &FileSet,
        files: impl Iterator<Item = (&'a str, impl AsRef<[u8]>)>,
    ) -> Secrets {
        // Invalid patterns are reported elsewhere.
        let templates = Patterns::new(&set.templates).unwrap_or_default();
        let (mut found, mut paths) = (Secrets::default(), BTreeSet::new());
        for (path, bytes) in files {
            let reason = classify(path, bytes.as_ref(), templates.matches(path));
            found.0.extend(reason.map(|reason| (path.to_owned(), reason.to_owned())));
            paths.extend(path.match_indices('/').map(|(end, _)| &path[..end]).chain([path]));
        }
        // Excluding the files found so far must not bring a second error about their copies.
        let (listed, excluded) = (listed(set), Named::among(&set.exclude));
        let is_secret = |path: &str| found.0.contains_key(path) && !listed.lists(path);
        let exclude = Patterns::new(&set.exclude).unwrap_or_default();
        let extensions = set.exclude.iter().filter_map(|one| Some(one.rsplit_once('.')?.1));
        let extensions = BTreeSet::from_iter(extensions);
        let copies = Vec::from_iter(paths.into_iter().filter_map(|path| {
            let name = globs::last(path);
            let beside =
                |name: String| format!("{}{name}", &path[..path.len() - globs::last(path).len()]);
            let names = copies::originals(name);
            let mut originals = names.iter().cloned().map(beside);
            let mut guesses = (names.iter().map(String::as_str).chain([name]))
                .flat_map(|name| copies::guesses(name, extensions.iter().copied()))
                .map(beside);
            let original = originals
                .find(|one| exclude.matches(one) || is_secret(one))
                .or_else(|| guesses.find(|one| excluded.lists(one) || is_secret(one)))?;
            Some((path.to_owned(), format!("a copy of {}", globs::last(&original))))
        }));
        for (path, reason) in copies {
            found.0.entry(path).or_insert(reason);
        }
        found
    }

    /// Returns the attribute `name`, with the patterns `known` and one for each path.
    fn attribute(&self, name: &str, known: &[String]) -> String {
        let added = self.0.keys().map(|path| format!("/{}", Patterns::escape(path)));
        let quoted = known.iter().cloned().chain(added).map(|pattern| {
            let escaped = pattern.replace('"', "\\\"").replace("${", "$${").replace("%{", "%%{");
            format!("\"{escaped}\"")
        });
        format!("{name} = [{}]", Vec::from_iter(quoted).join(", "))
    }
}

/// Lists each path with its reason, and quotes no content.
impl std::fmt::Display for Secrets {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let all = self.0.iter().map(|(path, reason)| format!("{path} ({reason})"));
        f.write_str(&Vec::from_iter(all).join(", "))
    }
}

/// Reports, in one error, all of a block's `files` that may hold secrets and are not listed by name.
pub(super) fn check(set: &FileSet, listing: &Listing, files: &[(String, Vec<u8>)]) -> Vec<Problem> {
    let mut found = Secrets::find(set, files.iter().map(|(path, bytes)| (path.as_str(), bytes)));
    let unchecked = Patterns::new(&set.unchecked).unwrap_or_default();
    // `include` may have named a file before a key was pasted into it.
    let named = listed(set);
    let listed = found.0.extract_if(.., |path, _| named.lists(path));
    let keys = listed.filter(|(path, reason)| reason == PRIVATE_KEY && !unchecked.matches(path));
    let mut problems = Vec::from_iter(keys.map(|(path, _)| {
        Problem::warning(listing.name(&path), "the file contains a private key").help(
            "every client of the channel can read it; if that is intended, add it to `unchecked`",
        )
    }));
    if !found.is_empty() {
        let message = format!("every host and client of the channel could read {found}");
        problems.push(Problem::error(&set.from, message).help(format!(
            "set `{}` in the block, which also removes any released copy from servers; or, for files that are \
             not secret, `{}`",
            found.attribute("exclude", &set.exclude),
            found.attribute("unchecked", &set.unchecked),
        )));
    }
    problems
}

fn listed(set: &FileSet) -> Named {
    Named::among(set.unchecked.iter().chain(&set.include))
}

/// Returns the reason that a file's own name or content gives.
fn classify(path: &str, bytes: &[u8], is_template: bool) -> Option<&'static str> {
    // Windows tools write UTF-16, and everything that is looked for is ASCII. A key's armor shows it without a BOM.
    let bytes = match bytes {
        [0xff, 0xfe, text @ ..]
        | [0xfe, 0xff, text @ ..]
        | text @ ([b'-', 0, ..] | [0, b'-', ..]) => {
            Cow::Owned(text.iter().copied().filter(|byte| *byte != 0).collect())
        }
        _ => Cow::Borrowed(bytes),
    };
    let name = globs::last(path);
    let names = [copies::originals(name), vec![name.to_owned()]].concat();
    if private_key::is_in(&bytes) || names.iter().any(|name| private_key::is_bare(name, &bytes)) {
        return Some(PRIVATE_KEY);
    }
    names
        .iter()
        .any(|name| environment::has_secrets(name, &bytes, is_template))
        .then_some("an environment file")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf16_without_a_bom_hides_no_key() {
        for (label, expected) in [("PRIVATE KEY", Some(PRIVATE_KEY)), ("CERTIFICATE", None)] {
            let text = format!("-----BEGIN {label}-----\nMC4\n-----END {label}-----\n");
            for encode in [u16::to_le_bytes, u16::to_be_bytes] {
                let bytes = Vec::from_iter(text.encode_utf16().flat_map(encode));
                assert_eq!(classify("tls.key", &bytes, false), expected, "{label}");
            }
        }
    }
}
