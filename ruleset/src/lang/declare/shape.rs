//! Validates a block's attributes, labels and nested blocks against its schema.

use std::collections::BTreeSet;

use super::constant::{pluralize, shorten};
use crate::lang::diagnostics::uses;
use crate::lang::session::{At, Session};
use crate::lang::syntax::foreign;
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic, Span};

/// The allowed contents of a kind of block.
pub(crate) struct Schema {
    pub(crate) kind: &'static str,
    pub(crate) labels: usize,
    pub(crate) required: &'static [&'static str],
    pub(crate) optional: &'static [&'static str],
    /// Whether arbitrary attributes are allowed, as in an outcome's payload.
    pub(crate) open: bool,
    pub(crate) blocks: &'static [&'static str],
}

/// A validated block. Invalid parts have been reported and omitted.
pub(crate) struct Block {
    /// The span of the header, for errors about the whole block.
    pub(crate) header: Span,
    pub(crate) labels: Vec<At>,
    /// Name and value nodes, in order.
    pub(crate) attributes: Vec<(At, At)>,
    /// Kind name and block, in order.
    pub(crate) blocks: Vec<(&'static str, At)>,
    /// Whether part of the block is invalid. Suppresses errors about missing contents.
    pub(crate) incomplete: bool,
    names: Vec<String>,
    /// Names of all attributes in the source, including unknown ones.
    source_names: BTreeSet<String>,
}

impl Block {
    /// Creates a block that has only labels.
    pub(crate) fn bare(header: Span, labels: Vec<At>) -> Block {
        Block {
            header,
            labels,
            attributes: Vec::new(),
            blocks: Vec::new(),
            incomplete: false,
            names: Vec::new(),
            source_names: BTreeSet::new(),
        }
    }

    pub(crate) fn value(&self, name: &str) -> Option<At> {
        let index = self.names.iter().position(|known| known == name)?;
        self.attributes.get(index).map(|(_, value)| *value)
    }
}

pub(crate) fn read(session: &mut Session<'_>, at: At, schema: &Schema) -> Block {
    let mut block = Block {
        header: session.span(at),
        labels: Vec::new(),
        attributes: Vec::new(),
        blocks: Vec::new(),
        incomplete: session.in_error_region(at),
        names: Vec::new(),
        source_names: attribute_names(session, at),
    };
    for child in session.children(at).into_iter().skip(1) {
        match session.kind(child) {
            NodeKind::Text => block.labels.push(child),
            NodeKind::Attribute => attribute(session, child, schema, &mut block),
            NodeKind::Block => nested_block(session, child, schema, &mut block),
            NodeKind::Error => block.incomplete = true,
            _ => {}
        }
    }
    if block.labels.len() != schema.labels {
        let (kind, header) = (schema.kind, block.header);
        let usage =
            if schema.labels == 1 { format!("{kind} \"name\" {{") } else { format!("{kind} {{") };
        session.report(
            Diagnostic::error(
                Code::Labels,
                header,
                format!(
                    "`{kind}` has {}, expected {}",
                    pluralize(block.labels.len(), "label"),
                    if schema.labels == 0 { "none".to_owned() } else { schema.labels.to_string() }
                ),
            )
            .cause(match schema.labels {
                0 => "this kind of block has only attributes, and no name",
                _ => "the label names the declaration",
            })
            .help(format!("write `{usage}`")),
        );
        // The unexpected label may have been intended as a missing attribute.
        block.incomplete |= schema.labels == 0;
    }
    let missing: Vec<&str> =
        schema.required.iter().copied().filter(|name| block.value(name).is_none()).collect();
    if !(missing.is_empty() || block.incomplete) {
        let triggers = match missing == ["on"] && session.may_search() {
            true => uses::triggers(session),
            false => Vec::new(),
        };
        let help = match triggers[..] {
            [only] => format!("add `on = {only}`"),
            [first, ..] => format!("add `on` with the name of a trigger, such as `on = {first}`"),
            [] => {
                let values: Vec<_> = missing.iter().map(|name| format!("{name} = …")).collect();
                format!("add {}", list(&values.iter().map(String::as_str).collect::<Vec<_>>()))
            }
        };
        session.report(
            Diagnostic::error(
                Code::MissingAttribute,
                block.header,
                format!("this `{}` has no `{}`", schema.kind, missing.join("`, no `")),
            )
            .cause(format!("every `{}` needs {}", schema.kind, list(schema.required)))
            .help(help),
        );
    }
    block
}

/// Reads the object at `at` (`{ name = value, … }`) as if it were a block without labels.
pub(crate) fn object(session: &mut Session<'_>, at: At, schema: &Schema) -> Block {
    let mut block = Block::bare(session.span(at), Vec::new());
    block.source_names = attribute_names(session, at);
    for child in session.children(at) {
        attribute(session, child, schema, &mut block);
    }
    block
}

fn attribute_names(session: &Session<'_>, at: At) -> BTreeSet<String> {
    let attributes = session.children(at).into_iter();
    let attributes = attributes.filter(|child| session.kind(*child) == NodeKind::Attribute);
    attributes.filter_map(|at| Some(session.text(session.child(at, 0)?).to_owned())).collect()
}

fn attribute(session: &mut Session<'_>, at: At, schema: &Schema, block: &mut Block) {
    let (Some(name_at), Some(value)) = (session.child(at, 0), session.child(at, 1)) else { return };
    let name = session.text(name_at);
    let known = schema.required.iter().chain(schema.optional);
    if !schema.open && !known.clone().any(|known| *known == name) {
        let all: Vec<&str> = known.copied().collect();
        let mut cause = format!("allowed attributes: {}", list(&all));
        if !schema.blocks.is_empty() {
            let plural = if schema.blocks.len() == 1 { "" } else { "s" };
            cause.push_str(&format!("; allowed block{plural}: {}", list(schema.blocks)));
        }
        let foreign = foreign::attribute(name).filter(|(suggestion, _)| all.contains(suggestion));
        let suggestion = match foreign {
            Some((suggestion, _)) => Some(suggestion.to_owned()),
            None => session.similar(name, all.iter().copied()),
        };
        let block_of =
            schema.blocks.iter().find(|kind| name.strip_suffix('s').unwrap_or(name) == **kind);
        let present = suggestion.as_ref().is_some_and(|suggestion| {
            block.source_names.contains(suggestion) || block.names.contains(suggestion)
        });
        let help = match (&suggestion, block_of) {
            (Some(suggestion), _) if present => {
                format!("`{suggestion}` is there already: remove this one")
            }
            (_, Some(kind)) => format!("`{kind}` is a block: write `{kind}{} {{`", label_of(kind)),
            (Some(suggestion), _) => format!("did you mean `{suggestion}`?"),
            _ if matches!(name, "min" | "max") && all.contains(&"range") => {
                "write `range = [smallest, largest]`".to_owned()
            }
            _ if all.contains(&"fields") => {
                format!("write it inside `fields = {{ {} = … }}`", shorten(name))
            }
            _ => "use one of these, or remove it".to_owned(),
        };
        session.error(
            Code::UnknownAttribute,
            name_at,
            format!("`{}` has no attribute `{}`", schema.kind, shorten(name)),
            cause,
            help,
        );
        let same_syntax =
            foreign.is_none_or(|(_, same_syntax)| same_syntax) && block_of.is_none() && !present;
        let suggestion = suggestion.filter(|_| same_syntax);
        session.fix(name_at, suggestion.clone());
        // The unknown attribute may be a misspelling of a required one.
        block.incomplete = true;
        if let Some(suggestion) = suggestion {
            block.names.push(suggestion);
            block.attributes.push((name_at, value));
        }
        return;
    }
    if let Some(index) = block.names.iter().position(|known| known == name) {
        let first = block.attributes.get(index).map(|(name, _)| session.span(*name));
        let span = session.span(name_at);
        let mut diagnostic =
            Diagnostic::error(Code::DuplicateAttribute, span, format!("`{name}` is given twice"))
                .cause("only one of the values can apply")
                .help("remove one of them");
        if let Some(first) = first {
            diagnostic = diagnostic.label(first, "given here first");
        }
        session.report(diagnostic);
        return;
    }
    block.names.push(name.to_owned());
    block.attributes.push((name_at, value));
}

/// Returns the label placeholder for a nested block, for help texts.
fn label_of(kind: &str) -> &'static str {
    match kind {
        "override" | "budget" => "",
        _ => " \"name\"",
    }
}

fn nested_block(session: &mut Session<'_>, at: At, schema: &Schema, block: &mut Block) {
    let Some(name_at) = session.child(at, 0) else { return };
    let name = session.text(name_at);
    if let Some(kind) = schema.blocks.iter().find(|kind| **kind == name) {
        block.blocks.push((kind, at));
        return;
    }
    block.incomplete = true;
    let known = crate::lang::syntax::parser::TOP_BLOCKS.contains(&name)
        || crate::lang::syntax::parser::INNER_BLOCKS.contains(&name);
    let (code, message) = if known {
        (Code::MisplacedBlock, format!("`{name}` is not allowed inside `{}`", schema.kind))
    } else {
        (Code::UnknownBlock, format!("there is no block `{name}` in `{}`", schema.kind))
    };
    let cause = if schema.blocks.is_empty() {
        format!("`{}` contains only attributes", schema.kind)
    } else {
        format!("`{}` may contain {}", schema.kind, list(schema.blocks))
    };
    let suggestion = session.similar(name, schema.blocks.iter().copied());
    if let Some(kind) = schema.blocks.iter().find(|kind| suggestion.as_deref() == Some(**kind)) {
        block.blocks.push((kind, at));
    }
    let header = session.span(at);
    let attribute = schema.required.iter().chain(schema.optional).any(|known| *known == name);
    let labels = session.child(at, 1).is_some_and(|label| session.kind(label) == NodeKind::Text);
    if attribute && !labels {
        session.report(
            Diagnostic::error(
                code,
                session.span(name_at),
                format!("`{name}` is an attribute of `{}`, not a block", schema.kind),
            )
            .cause(cause)
            .help(format!("write `{name} = {{`"))
            .edit(header, format!("{name} = {{")),
        );
        return;
    }
    let help = match &suggestion {
        Some(suggestion) => format!("did you mean `{suggestion}`?"),
        None if known => "move it out; is a `}` missing above?".to_owned(),
        None => "remove it".to_owned(),
    };
    session.error(code, name_at, message, cause, help);
    session.fix(name_at, suggestion);
}

/// Formats names as "`a`, `b` and `c`".
pub(crate) fn list(names: &[&str]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    match quoted.split_last() {
        None => "nothing".to_owned(),
        Some((last, [])) => last.clone(),
        Some((last, rest)) => format!("{} and {last}", rest.join(", ")),
    }
}
