//! Detects payload names that look like settings, such as `cuont` or `chance` next to `table`.
//!
//! A payload may use any names, so such a value is sent to the game and has no effect on the roll. Next to
//! `table` that is an error; elsewhere it is often intended, and gets at most a warning.

use super::{names, uses};
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

/// Checks a rule's outcomes. Returns whether one has a `count` but no `table`.
pub(crate) fn report(session: &mut Session<'_>, rule: At) -> bool {
    let mut missing_table = false;
    for block in session.children(rule) {
        let word = session.child(block, 0).map_or("", |name| session.text(name));
        if session.kind(block) == NodeKind::Block && matches!(word, "emit" | "broadcast") {
            missing_table |= outcome(session, block);
        }
    }
    missing_table
}

fn outcome(session: &mut Session<'_>, at: At) -> bool {
    let has_table = uses::attribute(session, at, "table").is_some();
    let has_count = uses::attribute(session, at, "count").is_some();
    let attribute = |child: &At| session.kind(*child) == NodeKind::Attribute;
    let is_only = session.children(at).iter().filter(|child| attribute(child)).count() == 1;
    for child in session.children(at) {
        let Some(name_at) = session.child(child, 0) else { continue };
        if session.kind(child) != NodeKind::Attribute {
            continue;
        }
        let name = session.text(name_at);
        let (cause, help) = match name {
            // Next to other values, `count` is probably an ordinary quantity.
            "count" if !has_table && is_only => (
                "without `table` it is a value of the payload, and nothing is rolled",
                "add `table = …` to roll that many times",
            ),
            "rolls" if has_table => (
                "`count` sets how often an outcome rolls its table; `rolls` belongs to tables",
                if has_count { "set only `count`" } else { "write `count`" },
            ),
            "chance" if has_table => (
                "it is a value of the payload, so the table is rolled every time",
                "write `when = chance(…)` in the rule, or `count = chance(…) ? 1 : 0` here",
            ),
            _ if has_table && !has_count && names::is_typo(name, "count") => (
                "it is a value of the payload; only `count` sets how often the table is rolled",
                "write `count`",
            ),
            "when" | "on" => (
                "it is a value of the payload; a rule's `on` and `when` go directly in the rule",
                "move it out of the block",
            ),
            _ => continue,
        };
        let span = session.span(name_at);
        let is_rule_key = matches!(name, "when" | "on");
        let message = match is_rule_key {
            true => format!("`{name}` is sent to the game and does not affect the rule"),
            false => format!("`{name}` is sent to the game, not used for a roll"),
        };
        let mut found = Diagnostic::warning(Code::PayloadSetting, span, message).cause(cause);
        if has_table && !has_count && !is_rule_key && name != "chance" {
            found = found.edit(span, "count");
        }
        // These are one letter from `count`, but words of their own.
        match has_table && !matches!(name, "court" | "county") {
            true => session.reject(found.help(help), "to send it to the game"),
            false => session.report(found.help(format!("{help}, or give the value another name"))),
        }
    }
    has_count && !has_table && is_only
}
