//! Syntactic use analysis: unused declarations, and uses of deprecated ones.

use super::names;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::{NodeKind, Tree};

/// The kinds of declaration that can be referenced by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Enum,
    Trigger,
    Param,
    Counter,
    Condition,
    Timer,
    Table,
    Audience,
    Experiment,
}

impl Kind {
    /// Returns the kind that a block keyword declares.
    pub(crate) fn of_block(keyword: &str) -> Option<Kind> {
        Some(match keyword {
            "enum" => Kind::Enum,
            "trigger" => Kind::Trigger,
            "param" => Kind::Param,
            "counter" => Kind::Counter,
            "condition" => Kind::Condition,
            "timer" => Kind::Timer,
            "loot_table" => Kind::Table,
            "audience" => Kind::Audience,
            "experiment" => Kind::Experiment,
            _ => return None,
        })
    }

    pub(crate) fn keyword(self) -> &'static str {
        match self {
            Kind::Enum => "enum",
            Kind::Trigger => "trigger",
            Kind::Param => "param",
            Kind::Counter => "counter",
            Kind::Condition => "condition",
            Kind::Timer => "timer",
            Kind::Table => "loot_table",
            Kind::Audience => "audience",
            Kind::Experiment => "experiment",
        }
    }
}

/// A reference to a declaration.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Use<'a> {
    pub(crate) kind: Kind,
    pub(crate) name: &'a str,
    pub(crate) at: At,
    /// The enclosing top-level block.
    pub(crate) top: At,
}

/// Maximum number of blocks that one search scans, which bounds the cost of a hint.
const SEARCHED_MAX: usize = 4_096;

/// Iterates over all top-level blocks except tests, with their keywords.
pub(crate) fn top_level<'s, 'a>(
    session: &'s Session<'a>,
) -> impl Iterator<Item = (&'a str, At)> + 's {
    let files = 0..session.files.len() as u32;
    let blocks = files.flat_map(|file| session.children(At { file, node: Tree::ROOT }));
    blocks.filter(|at| session.kind(*at) == NodeKind::Block).filter_map(|at| {
        let keyword = session.child(at, 0).map_or("", |name| session.text(name));
        (keyword != "test").then_some((keyword, at))
    })
}

/// Finds the top-level block that declares `name`, other than the block that contains `from`.
pub(crate) fn find_declaration<'a>(
    session: &Session<'a>,
    name: &str,
    from: At,
) -> Option<(&'a str, At)> {
    let begins = |at: At| session.span(at).start;
    let before = |at: &At| at.file == from.file && begins(*at) <= begins(from);
    let blocks = || top_level(session).take(SEARCHED_MAX);
    let enclosing = blocks().map(|(_, top)| top).filter(before).last();
    blocks().filter(|(_, top)| Some(*top) != enclosing).find(|(_, top)| {
        let label = session.child(*top, 1).filter(|label| session.kind(*label) == NodeKind::Text);
        label.is_some_and(|label| session.string(label) == name)
    })
}

/// Returns the names of the first two triggers.
pub(crate) fn triggers<'a>(session: &Session<'a>) -> Vec<&'a str> {
    let blocks = top_level(session).take(SEARCHED_MAX).filter(|(keyword, _)| *keyword == "trigger");
    let labels = blocks.filter_map(|(_, top)| session.child(top, 1));
    let names = labels.map(|label| session.text(label).trim_matches('"'));
    names.filter(|name| names::is_name(name)).take(2).collect()
}

pub(crate) fn attribute(session: &Session<'_>, block: At, name: &str) -> Option<At> {
    session.children(block).into_iter().find_map(|child| {
        let is_match = session.kind(child) == NodeKind::Attribute
            && session.child(child, 0).is_some_and(|key| session.text(key) == name);
        if is_match { session.child(child, 1) } else { None }
    })
}

/// Every use in every file, in order. Linear in the sizes of the trees.
pub(crate) fn all<'a>(session: &Session<'a>) -> Vec<Use<'a>> {
    let mut walk = Walk { session, found: Vec::new() };
    for (keyword, top) in top_level(session) {
        walk.block(keyword, top, top);
    }
    walk.found
}

struct Walk<'s, 'a> {
    session: &'s Session<'a>,
    found: Vec<Use<'a>>,
}

impl<'a> Walk<'_, 'a> {
    /// Recursion is bounded by the nesting of blocks and the height of expressions.
    fn block(&mut self, keyword: &str, at: At, top: At) {
        for child in self.session.children(at) {
            let name = self.session.child(child, 0).map_or("", |name| self.session.text(name));
            match (self.session.kind(child), self.session.child(child, 1)) {
                (NodeKind::Block, _) => self.block(name, child, top),
                (NodeKind::Attribute, Some(value)) => self.attribute(keyword, name, value, top),
                _ => {}
            }
        }
    }

    fn attribute(&mut self, keyword: &str, name: &str, value: At, top: At) {
        match (keyword, name) {
            ("rule" | "counter" | "loot_table", "on") => {
                match self.session.text(value).strip_prefix("timer.") {
                    Some(timer) => self.add(Kind::Timer, timer, value, top),
                    None => self.bare_name(Kind::Trigger, value, top),
                }
            }
            ("entry" | "emit" | "broadcast", "table") => self.bare_name(Kind::Table, value, top),
            ("param" | "column", "type") => self.type_of(value, top),
            ("override", "audience") => self.bare_name(Kind::Audience, value, top),
            ("override", "during") => self.bare_name(Kind::Timer, value, top),
            ("override", "arm") => self.add(Kind::Experiment, self.session.text(value), value, top),
            ("trigger", "fields") => {
                for pair in self.session.children(value) {
                    if let Some(ty) = self.session.child(pair, 1) {
                        self.type_of(ty, top);
                    }
                }
            }
            _ => self.expression(value, top),
        }
    }

    fn type_of(&mut self, at: At, top: At) {
        self.bare_name(Kind::Enum, at, top);
        // The argument of `list(…)`.
        if let Some(item) = self.session.child(at, 1) {
            self.bare_name(Kind::Enum, item, top);
        }
    }

    fn expression(&mut self, at: At, top: At) {
        match self.session.kind(at) {
            NodeKind::Path => {
                if let Some((prefix, name)) = self.session.text(at).split_once('.')
                    && let kind @ (Kind::Param
                    | Kind::Condition
                    | Kind::Timer
                    | Kind::Audience
                    | Kind::Experiment) = Kind::of_block(prefix).unwrap_or(Kind::Enum)
                {
                    self.add(kind, name, at, top);
                }
            }
            NodeKind::Call => {
                let parts = self.session.children(at);
                let kind = match parts.first().map_or("", |name| self.session.text(*name)) {
                    "rate" => Some(Kind::Counter),
                    "active" => Some(Kind::Timer),
                    _ => None,
                };
                for &argument in parts.iter().skip(1) {
                    match kind {
                        Some(kind) => self.bare_name(kind, argument, top),
                        None => self.expression(argument, top),
                    }
                }
            }
            _ => {
                for child in self.session.children(at) {
                    self.expression(child, top);
                }
            }
        }
    }

    /// Records a name in a position that implies its kind. A redundant prefix, as in `rate(counter.hits)`, is
    /// allowed.
    fn bare_name(&mut self, kind: Kind, at: At, top: At) {
        if self.session.kind(at) == NodeKind::Path {
            let text = self.session.text(at);
            let name = text.strip_prefix(kind.keyword()).and_then(|rest| rest.strip_prefix('.'));
            self.add(kind, name.unwrap_or(text), at, top);
        }
    }

    fn add(&mut self, kind: Kind, name: &'a str, at: At, top: At) {
        // An experiment's name is followed by an arm.
        let name = name.split('.').next().unwrap_or(name);
        self.found.push(Use { kind, name, at, top });
    }
}
