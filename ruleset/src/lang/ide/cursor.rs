//! The cursor's context, derived from tokens alone: the enclosing blocks and what is valid there.
//! It works on the incomplete statements that exist while the user types.

use super::lines::floor_boundary;
use crate::lang::syntax::lexer::{Lexer, Token, TokenKind};
use crate::lang::syntax::parser::TOP_BLOCKS;

/// A block that encloses the cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct EnclosingBlock<'a> {
    pub(super) kind: &'a str,
    pub(super) label: &'a str,
    /// Name and value text of each attribute, including those after the cursor.
    pub(super) attributes: Vec<(&'a str, &'a str)>,
}

impl<'a> EnclosingBlock<'a> {
    /// Returns the source text of the value of the attribute `name`.
    pub(super) fn value(&self, name: &str) -> Option<&'a str> {
        self.attributes.iter().find(|(known, _)| *known == name).map(|(_, value)| *value)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Context<'a> {
    /// The name of an attribute or of a block.
    Statement,
    /// A key of an object.
    Key { object: &'a str },
    /// A value of an attribute.
    Value {
        attribute: &'a str,
        /// The attribute of the enclosing object, such as a trigger's `fields`.
        object: Option<&'a str>,
        /// The innermost call.
        call: Option<&'a str>,
    },
    /// The inside of a string literal.
    Text {
        /// The attribute's name; empty in a block label.
        attribute: &'a str,
        /// As in `Value`.
        object: Option<&'a str>,
        /// The path that the string is compared with, if any.
        operand: Option<&'a str>,
    },
    /// A position without completions, such as a comment or a number.
    Nothing,
}

#[derive(Clone, Debug)]
pub(super) struct Cursor<'a> {
    /// Outermost first.
    pub(super) enclosing: Vec<EnclosingBlock<'a>>,
    pub(super) context: Context<'a>,
    /// The path before the cursor, such as `trigger.le`, or the part of a string before the cursor.
    pub(super) word: &'a str,
    /// The byte range that a completion replaces: the whole path segment at the cursor.
    pub(super) replace: (u32, u32),
}

#[derive(Clone, Copy)]
enum Frame<'a> {
    /// Index into `Reader::blocks`.
    Block(usize),
    Object {
        attribute: &'a str,
    },
    List,
    Paren {
        callee: Option<&'a str>,
        first: Option<&'a str>,
        /// Offset of the first argument.
        start: u32,
    },
}

/// The statement that is being read.
#[derive(Clone, Copy, Default)]
struct Statement<'a> {
    name: Option<&'a str>,
    label: &'a str,
    assigned: bool,
    value_start: u32,
    value_end: u32,
}

struct Reader<'a> {
    text: &'a str,
    blocks: Vec<EnclosingBlock<'a>>,
    stack: Vec<Frame<'a>>,
    statement: Statement<'a>,
    /// Suspended statements of the enclosing blocks and objects.
    outer: Vec<Statement<'a>>,
    previous: Option<Token>,
    /// Start offset of the path that ends at the previous token.
    path_start: u32,
}

/// Maximum nesting depth tracked. The compiler rejects deeper nesting too.
const DEPTH_MAX: usize = 64;

/// Determines the context at `offset`. Linear in the text.
pub(super) fn read(text: &str, offset: u32) -> Cursor<'_> {
    let at = floor_boundary(text, offset as usize);
    let mut lexer = Lexer::new(text);
    let mut reader = Reader {
        text,
        blocks: Vec::new(),
        stack: Vec::new(),
        statement: Statement::default(),
        outer: Vec::new(),
        previous: None,
        path_start: 0,
    };
    let mut token = lexer.next();
    while token.kind != TokenKind::End && token.end as usize <= at {
        // A token that ends at the cursor is still being typed.
        let touches = token.end as usize == at
            && (token.kind == TokenKind::Name
                || token.kind == TokenKind::Number
                || is_unterminated(text, token));
        if touches {
            break;
        }
        reader.feed(token);
        token = lexer.next();
    }
    let (context, word, replace) = reader.context(at, token);
    let open = reader.open_blocks();
    // Scan the rest of the outermost block, because `on` may come after the cursor.
    while token.kind != TokenKind::End
        && !reader.stack.is_empty()
        && !reader.starts_top_block(token)
    {
        reader.feed(token);
        token = lexer.next();
    }
    reader.end_statement();
    let enclosing = open.into_iter().filter_map(|index| reader.blocks.get(index).cloned());
    Cursor { enclosing: enclosing.collect(), context, word, replace }
}

/// Whether `token` is an unterminated string, so that a cursor at its end is inside it.
fn is_unterminated(text: &str, token: Token) -> bool {
    let source = text.get(token.start as usize..token.end as usize).unwrap_or("");
    token.kind == TokenKind::Text && (source.len() < 2 || !source.ends_with('"'))
}

impl<'a> Reader<'a> {
    fn slice(&self, start: u32, end: u32) -> &'a str {
        self.text.get(start as usize..end as usize).unwrap_or("")
    }

    fn word(&self, token: Token) -> &'a str {
        self.slice(token.start, token.end)
    }

    /// The open blocks, outermost first.
    fn open_blocks(&self) -> Vec<usize> {
        let index = |frame: &Frame<'_>| match frame {
            Frame::Block(index) => Some(*index),
            _ => None,
        };
        self.stack.iter().filter_map(index).collect()
    }

    /// Whether `token` starts a top-level block in the first column, which discards all open frames.
    fn starts_top_block(&self, token: Token) -> bool {
        let line_start = token.start == 0 || self.slice(token.start - 1, token.start) == "\n";
        let labelled = || {
            let rest = self.slice(token.end, self.text.len() as u32);
            rest.trim_start_matches([' ', '\t']).starts_with(['"', '{'])
        };
        line_start
            && token.kind == TokenKind::Name
            && TOP_BLOCKS.contains(&self.word(token))
            && labelled()
    }

    fn in_brackets(&self) -> bool {
        matches!(self.stack.last(), Some(Frame::List | Frame::Paren { .. }))
    }

    fn end_statement(&mut self) {
        let done = std::mem::take(&mut self.statement);
        let Some(name) = done.name.filter(|_| done.assigned) else { return };
        let value = self.slice(done.value_start, done.value_end.max(done.value_start)).trim();
        if let Some(Frame::Block(index)) = self.stack.last()
            && let Some(block) = self.blocks.get_mut(*index)
        {
            block.attributes.push((name, value));
        }
    }

    fn push(&mut self, frame: Frame<'a>) {
        if self.stack.len() < DEPTH_MAX {
            if matches!(frame, Frame::Block(_) | Frame::Object { .. }) {
                self.outer.push(std::mem::take(&mut self.statement));
            }
            self.stack.push(frame);
        }
    }

    /// Pops frames up to and including the innermost block or object.
    fn close_braces(&mut self, end: u32) {
        self.end_statement();
        while let Some(frame) = self.stack.pop() {
            if matches!(frame, Frame::Block(_) | Frame::Object { .. }) {
                self.statement = self.outer.pop().unwrap_or_default();
                self.statement.value_end = end;
                if matches!(frame, Frame::Block(_)) {
                    self.statement = Statement::default();
                }
                return;
            }
        }
    }

    fn feed(&mut self, token: Token) {
        use TokenKind::*;
        if self.starts_top_block(token) {
            self.stack.clear();
            self.outer.clear();
            self.statement = Statement::default();
        }
        let starts_path = match self.previous {
            Some(previous) => !(previous.kind == Dot || token.kind == Dot),
            None => true,
        };
        if starts_path {
            self.path_start = token.start;
        }
        match token.kind {
            Newline if !self.in_brackets() => self.end_statement(),
            Comma if matches!(self.stack.last(), Some(Frame::Object { .. })) => {
                self.end_statement();
            }
            BraceOpen if self.statement.assigned => {
                let attribute = self.statement.name.unwrap_or("");
                self.push(Frame::Object { attribute });
            }
            BraceOpen => {
                let (kind, label) = (self.statement.name.unwrap_or(""), self.statement.label);
                let label = label.trim_matches('"');
                self.blocks.push(EnclosingBlock { kind, label, attributes: Vec::new() });
                self.push(Frame::Block(self.blocks.len() - 1));
            }
            BraceClose => self.close_braces(token.end),
            BracketOpen => self.push(Frame::List),
            BracketClose => {
                if matches!(self.stack.last(), Some(Frame::List)) {
                    self.stack.pop();
                }
            }
            ParenOpen => {
                let callee = self
                    .previous
                    .filter(|previous| previous.kind == Name && previous.end == token.start)
                    .map(|previous| self.word(previous));
                self.push(Frame::Paren { callee, first: None, start: token.end });
            }
            ParenClose => {
                if matches!(self.stack.last(), Some(Frame::Paren { .. })) {
                    self.stack.pop();
                }
            }
            Comma => {
                let end = token.start;
                if let Some(Frame::Paren { first: None, start, .. }) = self.stack.last() {
                    let found = self.slice(*start, end).trim();
                    if let Some(Frame::Paren { first, .. }) = self.stack.last_mut() {
                        *first = Some(found);
                    }
                }
            }
            Assign if !self.statement.assigned => {
                self.statement.assigned = true;
                self.statement.value_start = token.end;
            }
            Name if self.statement.name.is_none() => self.statement.name = Some(self.word(token)),
            Text if !self.statement.assigned => self.statement.label = self.word(token),
            _ => {}
        }
        if self.statement.assigned && !matches!(token.kind, Newline) {
            self.statement.value_end = token.end;
        }
        self.previous = Some(token);
    }

    /// Returns the context, prefix and replacement range for `at`, which is at most the end of `token`.
    fn context(&mut self, at: usize, token: Token) -> (Context<'a>, &'a str, (u32, u32)) {
        let here = at as u32;
        let nothing = (Context::Nothing, "", (here, here));
        let inside = (token.start as usize) < at;
        if !inside && self.in_comment(at) {
            return nothing;
        }
        if inside && token.kind == TokenKind::Text {
            return self.text(here, token);
        }
        if inside && token.kind != TokenKind::Name {
            return nothing;
        }
        if self.starts_top_block(token) && inside {
            self.stack.clear();
            self.statement = Statement::default();
        }
        let mut start = here;
        let mut replace = (here, here);
        if inside {
            let continues = self.previous.is_some_and(|previous| {
                previous.kind == TokenKind::Dot && previous.end == token.start
            });
            start = if continues { self.path_start } else { token.start };
            replace = (token.start, token.end);
        } else if let Some(previous) = self.previous
            && previous.kind == TokenKind::Dot
            && previous.end == here
        {
            start = self.path_start;
        }
        let word = self.slice(start, here);
        let attribute = self.statement.name.unwrap_or("");
        let context = if self.statement.assigned || self.in_brackets() {
            Context::Value { attribute, object: self.object(), call: self.call() }
        } else if self.statement.name.is_some() {
            // A block label follows, which cannot be completed.
            Context::Nothing
        } else {
            self.object().map_or(Context::Statement, |object| Context::Key { object })
        };
        (context, word, replace)
    }

    /// Returns the attribute of the innermost braces, if they are an object.
    fn object(&self) -> Option<&'a str> {
        self.stack.iter().rev().find_map(|frame| match frame {
            Frame::Object { attribute } => Some(Some(*attribute)),
            Frame::Block(_) => Some(None),
            _ => None,
        })?
    }

    fn call(&self) -> Option<&'a str> {
        self.stack.iter().rev().find_map(|frame| match frame {
            Frame::Paren { callee, .. } => Some(*callee),
            _ => None,
        })?
    }

    fn text(&self, at: u32, token: Token) -> (Context<'a>, &'a str, (u32, u32)) {
        let source = self.word(token);
        let start = token.start + 1;
        let closed = source.len() >= 2 && source.ends_with('"');
        let end = if closed { token.end - 1 } else { at };
        if at < start || at > end {
            return (Context::Nothing, "", (at, at));
        }
        let attribute = if self.statement.assigned { self.statement.name } else { None };
        let compared = self.previous.is_some_and(|previous| {
            matches!(previous.kind, TokenKind::Equal | TokenKind::NotEqual)
        });
        let operand = if compared {
            // The path before the operator.
            let operator = self.previous.map_or(0, |previous| previous.start);
            let before = self.slice(0, operator).trim_end();
            let part = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
            Some(&before[before.trim_end_matches(part).len()..])
        } else {
            match self.stack.last() {
                Some(Frame::Paren { callee: Some("one_of"), first, .. }) => *first,
                _ => None,
            }
        };
        let context =
            Context::Text { attribute: attribute.unwrap_or(""), object: self.object(), operand };
        (context, self.slice(start, at), (start, end))
    }

    /// Whether `at` is in a comment. Only whitespace and comments occur between tokens.
    fn in_comment(&self, at: usize) -> bool {
        let from = self.previous.map_or(0, |previous| previous.end as usize);
        let mut gap = self.text.get(from..at).unwrap_or("");
        while let Some(begin) = gap.find(['#', '/']) {
            let rest = gap.get(begin..).unwrap_or("");
            let Some(length) = rest.strip_prefix("/*").and_then(|inner| inner.find("*/")) else {
                return true;
            };
            gap = rest.get(length + 4..).unwrap_or("");
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Formats the cursor context at the `$0` marker.
    fn at(marked: &str) -> String {
        let offset = marked.find("$0").unwrap();
        let text = marked.replacen("$0", "", 1);
        let cursor = read(&text, offset as u32);
        let enclosing: Vec<String> = cursor
            .enclosing
            .iter()
            .map(|block| format!("{} {} on={:?}", block.kind, block.label, block.value("on")))
            .collect();
        format!("{} | {:?} | {}", enclosing.join(", "), cursor.context, cursor.word)
    }

    #[test]
    fn incomplete_statements_have_context() {
        for (marked, expected) in [
            ("ru$0", " | Statement | ru"),
            ("rule \"a\" {\n  on = kill\n  wh$0\n}", "rule a on=Some(\"kill\") | Statement | wh"),
            (
                "rule \"a\" {\n  when = trigger.$0\n  on = kill\n}",
                "rule a on=Some(\"kill\") | Value { attribute: \"when\", object: None, call: None } | trigger.",
            ),
            (
                "rule \"a\" {\n  when = (\n    rate(cl$0",
                "rule a on=None | Value { attribute: \"when\", object: None, call: Some(\"rate\") } | cl",
            ),
            (
                "trigger \"t\" {\n  fields = { a = bool, b = in$0 }\n}",
                "trigger t on=None | Value { attribute: \"b\", object: Some(\"fields\"), call: None } | in",
            ),
            (
                "rule \"a\" {\n  when = trigger.zone == \"cr$0\"\n}",
                "rule a on=None | Text { attribute: \"when\", object: None, operand: Some(\"trigger.zone\") } | cr",
            ),
            (
                "rule \"a\" {\n  when = one_of(trigger.zone, \"a\", \"$0\n}",
                "rule a on=None | Text { attribute: \"when\", object: None, operand: Some(\"trigger.zone\") } | ",
            ),
            (
                "rule \"a\" {\n  on = kill\n  emit \"x\" {\n    ta$0\n  }\n}",
                "rule a on=Some(\"kill\"), emit x on=None | Statement | ta",
            ),
            ("enum \"e\" { values = [] } # $0", " | Nothing | "),
            ("/* a */ $0", " | Statement | "),
            ("rule \"a\" {\n  when = (\nrule \"b\" {\n  $0", "rule b on=None | Statement | "),
            (
                "test \"a\" {\n  cases = [\n    { trigger = { $0 } }",
                "test a on=None | Key { object: \"trigger\" } | ",
            ),
            (
                "test \"a\" {\n  cases = [\n    { fired = [$0",
                "test a on=None | Value { attribute: \"fired\", object: Some(\"cases\"), call: None } | ",
            ),
            (
                "rule \"a\" {\n  when = (\ntrigger.level > 3 && tr$0",
                "rule a on=None | Value { attribute: \"when\", object: None, call: None } | tr",
            ),
            ("rule \"a\" {\n}\n$0\nparam \"p\" {}", " | Statement | "),
        ] {
            assert_eq!(at(marked), expected, "{marked}");
        }
    }
}
