//! Top-level blocks, and the `ruleset` block that names the rule set.

use super::blocks::{label, schema};
use super::constant::{self, shorten};
use super::scope::Scope;
use super::shape::{self, Schema};
use crate::lang::diagnostics::names::{self, Names};
use crate::lang::limits::{DIALECT, NAME_BYTES_MAX};
use crate::lang::lower::budget;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic, Span};

pub(crate) const RULESET: Schema = schema("ruleset", &["dialect", "context"], &[], &["budget"]);

/// Adds a top-level block to the list for its kind, or reports it as unknown or misplaced.
pub(crate) fn classify(session: &mut Session<'_>, at: At, by_kind: &mut [Vec<At>]) {
    let Some(name_at) = session.child(at, 0) else { return };
    let name = session.text(name_at);
    if session.kind(at) == NodeKind::Attribute {
        session.error(
            Code::UnknownAttribute,
            name_at,
            format!("the attribute `{}` is outside any block", shorten(name)),
            "only blocks are allowed at the top level",
            "move it into the block that it belongs to",
        );
        return;
    }
    let top = crate::lang::syntax::parser::TOP_BLOCKS;
    if let Some(index) = top.iter().position(|known| *known == name) {
        if name != "test" && crate::lang::cases::is_test_file(session, at) {
            crate::lang::cases::report_non_test(session, name_at);
            discard(session, at);
            return;
        }
        by_kind[index].push(at);
        return;
    }
    let inner = match name {
        "entry" | "pity" => Some("loot_table"),
        "emit" | "broadcast" => Some("rule"),
        "budget" => Some("ruleset"),
        "override" => Some("param"),
        "column" => Some("data_table"),
        "expect" => Some("test"),
        _ => None,
    };
    if let Some(outer) = inner {
        session.error(
            Code::MisplacedBlock,
            name_at,
            format!("`{name}` is outside any `{outer}`"),
            format!("`{name}` is a part of `{outer}`"),
            format!("move it into a `{outer}`; was a block above closed too early?"),
        );
        return;
    }
    let suggestion = session.similar(name, top.into_iter()).or_else(|| block_synonym(name));
    session.error(
        Code::UnknownBlock,
        name_at,
        format!("there is no block `{}`", shorten(name)),
        format!("the top-level blocks are {}", shape::list(&top)),
        suggestion
            .as_ref()
            .map_or("remove it".to_owned(), |suggestion| format!("did you mean `{suggestion}`?")),
    );
    session.fix(name_at, suggestion.clone());
    // Treat the block as the suggested kind, to avoid an error at every use.
    match suggestion.and_then(|suggestion| top.iter().position(|known| *known == suggestion)) {
        Some(index) if top[index] == "test" || !crate::lang::cases::is_test_file(session, at) => {
            by_kind[index].push(at);
        }
        _ => discard(session, at),
    }
}

/// Records the labels of a rejected block, to suppress errors about references to them.
fn discard(session: &mut Session<'_>, at: At) {
    if crate::lang::cases::is_test_file(session, at) {
        session.mark_misplaced();
    }
    for label in session.children(at) {
        if session.kind(label) == NodeKind::Text {
            let label = session.string(label);
            session.mark_failed(&label);
        }
    }
}

/// Maps a common synonym to its block kind.
fn block_synonym(name: &str) -> Option<String> {
    let suggestion = match name {
        "parameter" | "parameters" | "variable" | "const" | "constant" | "setting" => "param",
        "event" | "hook" => "trigger",
        "predicate" | "check" => "condition",
        "schedule" | "cron" => "timer",
        "loot" | "table" | "drops" | "drop_table" | "droptable" => "loot_table",
        "data" | "dataset" | "sheet" | "spreadsheet" => "data_table",
        "segment" | "cohort" => "audience",
        "folder" | "directory" => "files",
        _ => return None,
    };
    Some(suggestion.to_owned())
}

/// Whether `text` has the form `name@version`.
fn is_context_name(text: &str) -> bool {
    text.len() <= NAME_BYTES_MAX
        && text.split_once('@').is_some_and(|(name, version)| {
            names::is_name(name)
                && version.parse::<u32>().is_ok_and(|n| n > 0 && n.to_string() == version)
        })
}

/// Reads the `ruleset` block, which must occur exactly once.
pub(crate) fn ruleset(session: &mut Session<'_>, blocks: &[At], scope: &mut Scope) {
    let Some((&first, rest)) = blocks.split_first() else {
        // The block may be in a region that failed to parse.
        let unparsed = session.files.iter().any(|file| {
            let part = |(start, end): (u32, u32)| file.text.get(start as usize..end as usize);
            file.error_regions.ranges().filter_map(part).any(|text| text.contains("ruleset"))
        });
        if unparsed {
            return;
        }
        let span = Span { file: 0, start: 0, end: 0 };
        session.report(
            Diagnostic::error(Code::NoRuleset, span, "no file has a `ruleset` block")
                .cause("this required block declares the rule set's name and language version")
                .help("add `ruleset \"name\" {` with `dialect = 1` and `context = \"game@1\"`"),
        );
        return;
    };
    let first_span = session.span(first);
    for &at in rest {
        let span = session.span(at);
        session.report(
            Diagnostic::error(Code::SeveralRulesets, span, "a second `ruleset` block")
                .label(first_span, "the first one is here")
                .cause("all files of a folder make one rule set")
                .help("remove it, or move its files to a folder of their own"),
        );
    }
    let block = shape::read(session, first, &RULESET);
    let mut unused = Names::default();
    if let Some(name) = label(session, &block, "ruleset", &mut unused, 0, 1) {
        scope.ruleset = name;
    }
    let mut budgets = block.blocks.iter().map(|(_, at)| *at);
    if let Some(at) = budgets.next() {
        scope.budget = budget::read(session, at);
    }
    if let Some(second) = budgets.next() {
        session.error(
            Code::DuplicateAttribute,
            second,
            "`budget` is given twice",
            "only one budget can apply",
            "put their settings into one block",
        );
    }
    if let Some(at) = block.value("dialect")
        && let Some(dialect) = constant::integer(session, at, "`dialect`")
        && dialect != DIALECT
    {
        session.error(
            Code::Dialect,
            at,
            format!("dialect {dialect} of the rule language is not known"),
            format!("this compiler reads dialect {DIALECT}"),
            "write `dialect = 1`, or use a newer compiler",
        );
    }
    if let Some(at) = block.value("context")
        && let Some(context) = constant::text(session, at, "`context`")
    {
        if !is_context_name(&context) {
            let lower = context.to_ascii_lowercase();
            let suggestion = Some(lower).filter(|lower| is_context_name(lower));
            let (cause, help) = match &suggestion {
                Some(suggestion) => (
                    "a name has no capitals: a to z, 0 to 9 and `_`",
                    format!("write \"{suggestion}\""),
                ),
                None => (
                    "a context is a name, `@` and a version from 1",
                    "write for example \"hunt@3\"".to_owned(),
                ),
            };
            let message = format!("\"{}\" does not name a context", shorten(&context));
            session.error(Code::ContextName, at, message, cause, help);
            session.fix(at, suggestion.map(|suggestion| format!("\"{suggestion}\"")));
        }
        scope.context = context;
    }
}
