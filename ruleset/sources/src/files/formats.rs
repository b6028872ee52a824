//! Decides in which format each file of a `files` block is checked.

use cairn_ruleset::data::{FileSet, Problem};
use cairn_template::Patterns;
use cairn_template::syntax::Format;

use super::globs;

pub(super) struct Formats<'a> {
    json_comments: Vec<(&'a str, Patterns)>,
    schemas: Vec<(&'a str, Patterns)>,
}

impl<'a> Formats<'a> {
    pub(super) fn new(set: &'a FileSet) -> Result<Self, Problem> {
        let compile = |pattern: &'a String| {
            globs::compile(&set.from, std::slice::from_ref(pattern))
                .map(|glob| (pattern.as_str(), glob))
        };
        Ok(Formats {
            json_comments: set.json_comments.iter().map(compile).collect::<Result<_, _>>()?,
            // Validation reports the invalid ones.
            schemas: set.schemas.iter().filter_map(|(pattern, _)| compile(pattern).ok()).collect(),
        })
    }

    /// Returns a file's format, and whether JSON may have comments.
    pub(super) fn of(&self, path: &str, bytes: &[u8]) -> Option<(Format, bool)> {
        let names = |(pattern, glob): &(&str, Patterns)| {
            names_extension(pattern, path) && glob.matches(path)
        };
        let format = match Format::of(path) {
            Some(format) => format,
            None if self.json_comments.iter().any(names) => Format::Json,
            None if bytes.starts_with(b"%YAML") && self.schemas.iter().any(names) => Format::Yaml,
            None => return None,
        };
        Some((format, self.json_comments.iter().any(|(_, glob)| glob.matches(path))))
    }
}

/// Whether a file is checked only because a pattern in `schemas` spells out its extension.
pub(super) fn is_inferred(path: &str, format: Format) -> bool {
    format == Format::Yaml && Format::of(path).is_none()
}

/// Makes the problems of a file with an inferred format warnings, because earlier releases accept such a file.
pub(super) fn with_severity(path: &str, format: Format, mut found: Vec<Problem>) -> Vec<Problem> {
    found.iter_mut().for_each(|problem| problem.is_warning |= is_inferred(path, format));
    found
}

/// Whether a pattern spells out the extension of `path`, as `*.{asset,prefab}` does and `items/*` does not.
pub(super) fn names_extension(pattern: &str, path: &str) -> bool {
    let extension = path.rsplit('.').next();
    pattern.split(['.', '{', ',', '}']).skip(1).any(|part| Some(part) == extension)
}
