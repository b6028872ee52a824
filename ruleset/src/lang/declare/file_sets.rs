//! `files` blocks: folders that a version carries byte for byte.

use super::blocks::{label, schema};
use super::constant::{self, shorten};
use super::content::path;
use super::scope::Scope;
use super::shape::{self, Schema};
use crate::data::FileSet;
use crate::lang::diagnostics::names::Names;
use crate::lang::limits::FILE_SET_COUNT_MAX;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

pub(crate) const FILES: Schema = schema(
    "files",
    &["from"],
    &["include", "exclude", "unchecked", "schemas", "templates", "json_comments"],
    &[],
);

/// Reads all `files` blocks. Returns those without errors, each with its `from`.
pub(crate) fn declare(
    session: &mut Session<'_>,
    blocks: &[At],
    scope: &mut Scope,
) -> Vec<(FileSet, At)> {
    let (mut sets, mut names) = (Vec::new(), Names::default());
    for (index, &at) in blocks.iter().enumerate() {
        let errors = session.error_count();
        let block = shape::read(session, at, &FILES);
        let name = label(session, &block, "files", &mut names, index, FILE_SET_COUNT_MAX);
        let from = block.value("from").and_then(|at| Some((path(session, at, "`from`")?, at)));
        let globs = |name| block.value(name).map(|at| globs(session, at, name));
        let [include, exclude, unchecked, templates, json_comments] =
            ["include", "exclude", "unchecked", "templates", "json_comments"].map(globs);
        let schemas = block.value("schemas").map(|at| schemas(session, at));
        let (Some(name), Some((from, from_at))) = (name, from) else { continue };
        let mut set = FileSet::new(name, from);
        set.include = include.unwrap_or_default();
        set.exclude = exclude.unwrap_or_default();
        set.unchecked = unchecked.unwrap_or_default();
        set.templates = templates.unwrap_or_default();
        set.json_comments = json_comments.unwrap_or_default();
        set.schemas = schemas.unwrap_or_default();
        scope.content.first_block.get_or_insert(at);
        if session.error_count() == errors && !block.incomplete {
            sets.push((set, from_at));
        }
    }
    sets
}

fn globs(session: &mut Session<'_>, at: At, name: &str) -> Vec<String> {
    let items = session.children(at);
    let message = match session.kind(at) {
        NodeKind::List if items.is_empty() && name == "include" => "`include` is empty".to_owned(),
        NodeKind::List => {
            return items.into_iter().filter_map(|at| path(session, at, "a glob")).collect();
        }
        _ => format!("`{name}` is `{}`, not a list", shorten(session.text(at))),
    };
    let help = format!("write for example `{name} = [\"**/*.yaml\"]`, or remove it");
    session.error(Code::WrongShape, at, message, "it lists glob patterns", help);
    Vec::new()
}

fn schemas(session: &mut Session<'_>, at: At) -> Vec<(String, String)> {
    if session.kind(at) != NodeKind::Object {
        session.error(
            Code::WrongShape,
            at,
            format!("`schemas` is `{}`, not a map", shorten(session.text(at))),
            "it maps glob patterns to JSON Schema files",
            "write for example `schemas = { \"items/*.json\" = \"schemas/item.json\" }`",
        );
        return Vec::new();
    }
    let mut pairs: Vec<(String, String)> = Vec::new();
    for pair in session.children(at) {
        let [key, value] = session.children(pair)[..] else { continue };
        let glob = constant::text(session, key, "a glob");
        let (Some(glob), Some(schema)) = (glob, path(session, value, "a schema")) else { continue };
        if pairs.iter().any(|(known, _)| *known == glob) {
            let message = format!("\"{}\" is given twice", shorten(&glob));
            session.report(
                Diagnostic::error(Code::DuplicateAttribute, session.span(key), message)
                    .cause("a glob has one schema")
                    .help("remove one of them"),
            );
        }
        pairs.push((glob, schema));
    }
    pairs
}
