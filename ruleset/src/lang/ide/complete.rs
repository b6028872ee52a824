//! Completions at a position.

use super::cursor::{self, Context, Cursor, EnclosingBlock};
use super::{Analysis, keywords};
use crate::ir::Type;
use crate::lang::check::builtins::BUILTINS;
use crate::lang::declare::scope::Trigger;
use crate::lang::diagnostics::names::Names;
use crate::lang::syntax::parser::TOP_BLOCKS;
use crate::lang::{Edit, Span};
use crate::schedule;

/// Maximum number of completions per response. Editors filter the list themselves, and only rule sets with
/// thousands of names exceed it.
const COMPLETION_COUNT_MAX: usize = 1_000;

/// The kind of a completion item.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CompletionKind {
    /// A kind of block, with its body.
    Block,
    /// The name of an attribute.
    Attribute,
    /// A declared name or a field.
    Reference,
    /// A value: of an enum, of an attribute, `true`.
    Value,
    /// A function.
    Function,
    /// A type.
    Type,
    /// The first part of a reference.
    Root,
}

/// A completion item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Completion {
    /// The text shown in the completion list.
    pub label: String,
    /// The kind of item.
    pub kind: CompletionKind,
    /// A type or a usage, on one line.
    pub detail: String,
    /// Documentation, in Markdown.
    pub doc: String,
    /// The edit that accepting the item applies.
    pub edit: Edit,
    /// Whether the edit's text is a snippet with `$1`, `${2:word}`.
    pub snippet: bool,
}

struct Completions {
    span: Span,
    items: Vec<Completion>,
}

impl Completions {
    fn add(&mut self, kind: CompletionKind, label: &str, detail: &str, doc: &str) {
        self.push(kind, label, detail, doc, label.to_owned(), false);
    }

    fn snippet(
        &mut self,
        kind: CompletionKind,
        label: &str,
        detail: &str,
        doc: &str,
        text: String,
    ) {
        self.push(kind, label, detail, doc, text, true);
    }

    fn push(
        &mut self,
        kind: CompletionKind,
        label: &str,
        detail: &str,
        doc: &str,
        text: String,
        snippet: bool,
    ) {
        if self.items.len() < COMPLETION_COUNT_MAX {
            self.items.push(Completion {
                label: label.to_owned(),
                kind,
                detail: detail.to_owned(),
                doc: doc.to_owned(),
                edit: Edit { span: self.span, text },
                snippet,
            });
        }
    }
}

impl Analysis {
    /// Returns the completions at a position, best first. Syntax errors at the position are tolerated.
    pub fn complete(&self, file: u32, offset: u32) -> Vec<Completion> {
        let cursor = cursor::read(self.text(file), offset);
        let (start, end) = cursor.replace;
        let mut out = Completions { span: Span { file, start, end }, items: Vec::new() };
        match &cursor.context {
            Context::Nothing => {}
            Context::Statement => self.statement(&cursor, &mut out),
            Context::Key { object } => self.keys(&cursor, object, &mut out),
            Context::Text { attribute, object, operand } => {
                self.strings(&cursor, (attribute, *object, *operand), &mut out);
            }
            Context::Value { attribute, object, call } => {
                self.values(&cursor, (attribute, *object, *call), &mut out);
            }
        }
        out.items
    }

    fn statement(&self, cursor: &Cursor<'_>, out: &mut Completions) {
        let Some(block) = cursor.enclosing.last() else {
            for kind in TOP_BLOCKS {
                if kind != "ruleset" || self.scope.ruleset.is_empty() {
                    self.block(kind, "", out);
                }
            }
            return;
        };
        let Some(schema) = keywords::schema(block.kind) else { return };
        let payload: &[&str] = if schema.open { &["table", "count"] } else { &[] };
        for name in schema.required.iter().chain(schema.optional).chain(payload) {
            if block.value(name).is_some() {
                continue;
            }
            let (syntax, doc) = keywords::attribute(block.kind, name).unwrap_or(("value", ""));
            let detail = if schema.required.contains(name) {
                format!("{syntax}, required")
            } else {
                syntax.into()
            };
            let text = if syntax.starts_with('"') {
                format!("{name} = \"$1\"")
            } else {
                format!("{name} = $1")
            };
            out.snippet(CompletionKind::Attribute, name, &detail, doc, text);
        }
        for kind in schema.blocks {
            self.block(kind, "  ", out);
        }
    }

    fn block(&self, kind: &str, indent: &str, out: &mut Completions) {
        let doc = keywords::block_doc(kind).unwrap_or("");
        let body: String =
            keywords::block_body(kind).lines().map(|line| format!("{indent}{line}\n")).collect();
        let schema = keywords::schema(kind);
        let label =
            if schema.is_some_and(|schema| schema.labels == 0) { "" } else { " \"${1:name}\"" };
        let text = format!("{kind}{label} {{\n{body}{indent}}}");
        out.snippet(CompletionKind::Block, kind, "block", doc, text);
    }

    fn values(
        &self,
        cursor: &Cursor<'_>,
        (attribute, object, call): (&str, Option<&str>, Option<&str>),
        out: &mut Completions,
    ) {
        let kind = cursor.enclosing.last().map_or("", |block| block.kind);
        let scope = &self.scope;
        let prefix = cursor.word.rsplit_once('.').map(|(root, _)| root);
        match (kind, attribute) {
            ("trigger", _) if object == Some("fields") => self.types(&[], out),
            ("test", _) if matches!(object, Some("trigger" | "params" | "active")) => {
                self.booleans(out);
            }
            ("rule" | "counter" | "test" | "loot_table", "on") => {
                let timers = matches!(kind, "rule" | "test");
                if prefix.is_none() {
                    self.names(&scope.trigger_names, "trigger", out);
                }
                if timers && prefix == Some("timer") {
                    self.names(&scope.timer_names, "timer", out);
                } else if timers && prefix.is_none() {
                    self.root("timer", out);
                }
            }
            ("test", "fired" | "not_fired" | "fired_exactly") | ("expect", "rule") => {
                self.names(&scope.rule_names, "rule", out);
            }
            ("override" | "test", "audience") => {
                self.names(&scope.targeting.audience_names, "audience", out)
            }
            ("override", "during") => self.names(&scope.timer_names, "timer", out),
            ("override" | "test", "arm") => self.arms(prefix, out),
            ("counter", "per") => out.add(CompletionKind::Value, "player", "", ""),
            ("entry" | "emit" | "broadcast", "table") => {
                self.names(&scope.table_names, "loot_table", out);
            }
            ("param", "type") => self.types(&["text", "list"], out),
            ("column", "type") => self.types(&["text", "list", "symbol"], out),
            ("column", "optional") => self.booleans(out),
            ("column", "references") if prefix == Some("data") => {
                self.names(&scope.content.table_names, "data_table", out);
            }
            ("column", "references") if prefix.is_none() => {
                self.root("data", out);
                self.choices(&["loot"], out);
            }
            ("param", "default") => {
                match cursor.enclosing.last().and_then(|block| block.value("type")) {
                    Some("bool") => self.booleans(out),
                    Some(name) => self.enum_values(scope.enum_names.find(name), true, out),
                    None => {}
                }
            }
            ("override", "value") => match overridden_type(cursor) {
                Some("bool") => self.booleans(out),
                Some(name) => self.enum_values(scope.enum_names.find(name), true, out),
                None => {}
            },
            ("rule" | "condition" | "entry", "when") | ("emit" | "broadcast", _) => {
                self.expression_items(cursor, call, prefix, out);
            }
            _ => {}
        }
    }

    fn expression_items(
        &self,
        cursor: &Cursor<'_>,
        call: Option<&str>,
        prefix: Option<&str>,
        out: &mut Completions,
    ) {
        let scope = &self.scope;
        match (prefix, call) {
            (Some("trigger"), _) => {
                for trigger in self.triggers(&cursor.enclosing) {
                    for (name, slot) in &trigger.fields {
                        let detail = slot.map_or(String::new(), |slot| self.slot_text(slot));
                        let from = format!("field of `{}`", trigger.name);
                        if !out.items.iter().any(|known| known.label == *name) {
                            out.add(CompletionKind::Reference, name, &detail, &from);
                        }
                    }
                }
            }
            (Some("param"), _) => self.names(&scope.param_names, "param", out),
            (Some("condition"), _) => self.names(&scope.condition_names, "condition", out),
            (Some("timer"), _) | (None, Some("active")) => {
                self.names(&scope.timer_names, "timer", out);
            }
            (Some("data"), _) => self.names(&scope.content.table_names, "data_table", out),
            (Some("audience"), _) => self.names(&scope.targeting.audience_names, "audience", out),
            (Some(path), _) if path.split('.').next() == Some("experiment") => {
                self.arms(path.strip_prefix("experiment."), out)
            }
            (Some(path), _) => {
                self.columns(path.strip_prefix("data.").unwrap_or(""), out);
            }
            (None, Some("rate")) => self.names(&scope.counter_names, "counter", out),
            (None, _) => {
                for root in ["trigger", "param", "condition"] {
                    self.root(root, out);
                }
                if !self.targeting().audiences.is_empty() {
                    self.root("audience", out);
                }
                if !self.targeting().experiments.is_empty() {
                    self.root("experiment", out);
                }
                if call == Some("lookup") {
                    self.root("data", out);
                }
                for (name, min_args, _, usage) in BUILTINS {
                    let doc = keywords::function(name).map_or("", |(_, doc)| doc);
                    let arguments: Vec<String> =
                        (1..=min_args).map(|argument| format!("${argument}")).collect();
                    let text = format!("{name}({})", arguments.join(", "));
                    out.snippet(CompletionKind::Function, name, usage, doc, text);
                }
                self.booleans(out);
            }
        }
    }

    /// Returns the triggers that the enclosing rule or condition can be evaluated for.
    fn triggers(&self, enclosing: &[EnclosingBlock<'_>]) -> Vec<&Trigger> {
        let on = enclosing.first().and_then(|block| block.value("on"));
        match on.and_then(|on| self.scope.trigger_names.find(on)) {
            Some(index) => self.scope.triggers.get(index).into_iter().collect(),
            None if on.is_some_and(|on| on.starts_with("timer.")) => Vec::new(),
            None => self.scope.triggers.iter().collect(),
        }
    }

    /// Completes the keys of an object.
    fn keys(&self, cursor: &Cursor<'_>, object: &str, out: &mut Completions) {
        let scope = &self.scope;
        let kind = cursor.enclosing.last().map_or("", |block| block.kind);
        match (kind, object) {
            ("test", "trigger") => {
                for trigger in self.triggers(&cursor.enclosing) {
                    for (name, slot) in &trigger.fields {
                        let detail = slot.map_or(String::new(), |slot| self.slot_text(slot));
                        self.key(name, &detail, out);
                    }
                }
            }
            ("test", "params" | "values" | "variants") => {
                for param in &scope.params {
                    self.key(&param.name, &self.slot_text(param.slot), out);
                }
            }
            ("test", "rates") => {
                for counter in &scope.counters {
                    self.key(&counter.name, "hits", out);
                }
            }
            ("test", "active") => {
                for timer in &scope.timers {
                    self.key(&timer.name, "bool", out);
                }
            }
            ("test", "pity") | ("expect", "misses") => {
                for name in scope.table_names.iter() {
                    self.key(name, "{ entry = misses, … }", out);
                }
            }
            ("test", "cases") => {
                let Some(schema) = keywords::schema("cases") else { return };
                for name in schema.required.iter().chain(schema.optional) {
                    let syntax =
                        keywords::attribute("cases", name).map_or("", |(syntax, _)| syntax);
                    self.key(name, syntax, out);
                }
            }
            _ => {}
        }
    }

    fn key(&self, name: &str, detail: &str, out: &mut Completions) {
        if !out.items.iter().any(|known| known.label == name) {
            let text = format!("{name} = $1");
            out.snippet(CompletionKind::Attribute, name, detail, "", text);
        }
    }

    /// Completes the contents of a string literal.
    fn strings(
        &self,
        cursor: &Cursor<'_>,
        (attribute, object, operand): (&str, Option<&str>, Option<&str>),
        out: &mut Completions,
    ) {
        let block = cursor.enclosing.last();
        match (block.map_or("", |block| block.kind), attribute) {
            ("test", name) if matches!(object, Some("trigger" | "params")) => {
                let root = if object == Some("params") { "param" } else { "trigger" };
                let ty = self.type_of(&format!("{root}.{name}"), &cursor.enclosing);
                if let Some(Type::Enum(index)) = ty {
                    self.enum_values(Some(index.into()), false, out);
                }
            }
            ("data_table", "key") => self.columns(block.map_or("", |block| block.label), out),
            ("rule", "on_fault") => self.choices(&["skip", "fail"], out),
            ("timer", "missed") => self.choices(&["latest", "skip", "fire"], out),
            ("column", "round") => self.choices(&["nearest", "down", "up"], out),
            ("column", "format") => self.choices(&["json", "raw"], out),
            ("timer", "zone") | ("column", "time_zone") => {
                for zone in schedule::zone_names() {
                    out.add(CompletionKind::Value, zone, "time zone", "");
                }
            }
            ("param", "default") => {
                let ty = block.and_then(|block| block.value("type")).unwrap_or("");
                self.enum_values(self.scope.enum_names.find(ty), false, out);
            }
            ("override", "value") => {
                let ty = overridden_type(cursor).unwrap_or("");
                self.enum_values(self.scope.enum_names.find(ty), false, out);
            }
            ("override" | "test", word @ ("zone" | "shard")) => {
                let scopes = self.scope.override_scopes.iter();
                let names = scopes.filter_map(|scope| match word {
                    "zone" => scope.zone.as_deref(),
                    _ => scope.shard.as_deref(),
                });
                for name in names.collect::<std::collections::BTreeSet<_>>() {
                    out.add(CompletionKind::Value, name, word, "");
                }
            }
            _ => {
                let ty = operand.and_then(|path| self.type_of(path, &cursor.enclosing));
                if let Some(Type::Enum(index)) = ty {
                    self.enum_values(Some(index.into()), false, out);
                }
            }
        }
    }

    /// Returns the type of the path `trigger.x` or `param.x`.
    fn type_of(&self, path: &str, enclosing: &[EnclosingBlock<'_>]) -> Option<Type> {
        let (root, name) = path.split_once('.')?;
        match root {
            "trigger" => self.triggers(enclosing).into_iter().find_map(|trigger| {
                let (_, slot) = trigger.fields.get(trigger.names.find(name)?)?;
                slot.map(|slot| slot.ty)
            }),
            "param" => {
                let index = self.scope.param_names.find(name)?;
                self.scope.params.get(index).map(|param| param.slot.ty)
            }
            _ => None,
        }
    }

    fn choices(&self, values: &[&str], out: &mut Completions) {
        for value in values {
            out.add(CompletionKind::Value, value, "", "");
        }
    }

    fn booleans(&self, out: &mut Completions) {
        self.choices(&["true", "false"], out);
    }

    fn enum_values(&self, index: Option<usize>, quoted: bool, out: &mut Completions) {
        let Some(def) = index.and_then(|index| self.scope.enums.get(index)) else { return };
        for value in &def.values {
            let label = if quoted { format!("\"{value}\"") } else { value.clone() };
            out.add(CompletionKind::Value, &label, &def.name, "");
        }
    }

    /// Completes the arms of `experiment`, or the experiments if none is written yet.
    fn arms(&self, experiment: Option<&str>, out: &mut Completions) {
        let Some(name) = experiment else {
            return self.names(&self.scope.targeting.experiment_names, "experiment", out);
        };
        let named = self.targeting().experiments.iter().filter(|known| known.name == name);
        for (arm, _) in named.flat_map(|known| &known.arms) {
            out.add(CompletionKind::Reference, arm, "arm", "");
        }
    }

    fn columns(&self, table: &str, out: &mut Completions) {
        let content = &self.scope.content;
        let table = content.table_names.find(table).and_then(|index| content.tables.get(index));
        for column in table.iter().flat_map(|table| &table.columns) {
            out.add(
                CompletionKind::Reference,
                &column.name,
                &self.column_type(column),
                &column.doc,
            );
        }
    }

    /// Completes the built-in types, the content types listed in `content`, and the enums.
    fn types(&self, content: &[&str], out: &mut Completions) {
        let content = keywords::CONTENT_TYPES.iter().filter(|(name, ..)| content.contains(name));
        for (name, text, doc) in keywords::TYPES.iter().chain(content) {
            out.snippet(CompletionKind::Type, name, "type", doc, (*text).to_owned());
        }
        for name in self.scope.enum_names.iter() {
            out.add(CompletionKind::Type, name, "enum", "");
        }
    }

    fn root(&self, root: &str, out: &mut Completions) {
        let doc =
            keywords::ROOTS.iter().find(|(name, _)| *name == root).map_or("", |(_, doc)| *doc);
        out.push(CompletionKind::Root, root, "", doc, format!("{root}."), false);
    }

    fn names(&self, names: &Names, kind: &str, out: &mut Completions) {
        for name in names.iter() {
            let param = (kind == "param")
                .then(|| self.scope.params.iter().find(|param| param.name == name))
                .flatten();
            let (detail, doc) = match param {
                Some(param) => (self.slot_text(param.slot), param.doc.as_str()),
                // Rules cannot read text and list parameters.
                None if kind == "param" => continue,
                None => (kind.to_owned(), ""),
            };
            out.add(CompletionKind::Reference, name, &detail, doc);
        }
    }
}

/// Returns the source text of the type of the parameter whose override contains the cursor.
fn overridden_type<'a>(cursor: &Cursor<'a>) -> Option<&'a str> {
    cursor.enclosing.iter().rev().nth(1)?.value("type")
}
