//! Packs generated declarations into rule files, and finds the declarations that the compiler rejects.

use std::collections::BTreeMap;

use super::existing::Existing;
use super::naming::NameAllocator;
use super::{ImportError, source};
use crate::lang::{self, Source, Span};

/// Maximum size of one file's declarations, which keeps its syntax tree within the limit.
const FILE_TEXT_BYTES_MAX: usize = 16 << 10;
/// Maximum number of attempts to compile after removing rejected declarations.
pub(super) const ATTEMPT_COUNT_MAX: usize = 16;

pub(super) const PARAM: &str = "param";
pub(super) const TABLE: &str = "loot_table";
pub(super) const CONDITION: &str = "condition";
pub(super) const DATA: &str = "data_table";

/// The kind and the name of a declaration.
pub(super) type DeclarationId = (&'static str, String);

/// Packs declarations from the document `origin` into as many files as they need.
pub(super) fn files(
    declarations: impl IntoIterator<Item = impl AsRef<str>>,
    origin: &str,
    stem: &str,
    names: &mut NameAllocator,
) -> Vec<Source> {
    let mut files: Vec<Source> = Vec::new();
    for text in declarations {
        let text = text.as_ref();
        match files.last_mut().filter(|file| file.text.len() + text.len() <= FILE_TEXT_BYTES_MAX) {
            Some(file) => file.text.push_str(text),
            None => files.push(Source {
                name: format!("{}{}", names.fresh(stem), lang::SUFFIX),
                text: format!("# From {}.\n\n{text}", source::comment_text(origin)),
            }),
        }
    }
    files
}

/// The compiler errors for generated files.
#[derive(Default)]
pub(super) struct Rejection {
    /// The first error of each declaration.
    pub(super) declarations: BTreeMap<DeclarationId, String>,
    /// The file and the message of the first error.
    pub(super) first_error: Option<(String, String)>,
    /// An error in the existing rules.
    pub(super) existing_error: Option<ImportError>,
}

impl Rejection {
    fn add(&mut self, file: &str, declared: Option<DeclarationId>, message: String) {
        self.first_error.get_or_insert_with(|| (file.to_owned(), message.clone()));
        if let Some(declared) = declared {
            self.declarations.entry(declared).or_insert(message);
        }
    }

    /// The error to return if removing declarations does not help.
    pub(super) fn into_error(self) -> ImportError {
        self.existing_error
            .unwrap_or(ImportError::Unsound { first: self.first_error.unwrap_or_default().1 })
    }
}

/// Formats the files and compiles them with the existing rules. `None` if they compile.
pub(super) fn format_and_check(files: &mut [Source], existing: &Existing<'_>) -> Option<Rejection> {
    let mut rejection = Rejection::default();
    for file in &mut *files {
        match lang::format(&file.text) {
            Ok(text) => file.text = text,
            Err(lang::FormatError::Syntax(errors)) => {
                for error in errors {
                    rejection.add(&file.name, declared_at(&file.text, error.span), error.message);
                }
            }
            Err(error) => rejection.add(&file.name, None, error.to_string()),
        }
    }
    if rejection.first_error.is_some() {
        return Some(rejection);
    }
    let checked = existing.check(files);
    for error in checked.errors() {
        let name = checked.files.get(error.span.file as usize).map_or("", String::as_str);
        let file = files.iter().find(|file| file.name == name);
        let declared = file.and_then(|file| declared_at(&file.text, error.span));
        rejection.add(name, declared, error.message.clone());
    }
    rejection.existing_error = existing.first_error(&checked);
    checked.program.is_none().then_some(rejection)
}

/// The declaration around a span. Only top-level blocks start in the first column.
fn declared_at(text: &str, span: Span) -> Option<DeclarationId> {
    let start = text.floor_char_boundary(span.start as usize);
    let line_end = text[start..].find('\n').map_or(text.len(), |at| start + at);
    text[..line_end].lines().rev().find_map(|line| {
        [PARAM, TABLE, CONDITION, DATA].into_iter().find_map(|kind| {
            let label = line.strip_prefix(kind)?.strip_prefix(" \"")?;
            Some((kind, label.split('"').next()?.to_owned()))
        })
    })
}
