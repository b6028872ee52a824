//! Span edits of one rule file. Text outside the spans stays as it is.

use std::ops::Range;

use cairn_ruleset::lang::{self, raw, raw::RawBlock};

/// Edits that do not overlap. All blocks must have been scanned from `text`.
pub(super) struct Patch<'a> {
    text: &'a str,
    edits: Vec<(Range<usize>, String)>,
}

impl<'a> Patch<'a> {
    pub(super) fn new(text: &'a str) -> Patch<'a> {
        Patch { text, edits: Vec::new() }
    }

    /// Replaces or adds an attribute, or removes it if `value` is `None`.
    pub(super) fn set(&mut self, block: &RawBlock<'_>, name: &str, value: Option<String>) {
        match (block.attributes.iter().find(|(known, _)| *known == name), value) {
            (Some((_, span)), Some(value)) => self.edits.push((span.clone(), value)),
            (Some((name, span)), None) => self.remove(self.offset(name)..span.end),
            (None, Some(value)) => {
                let line = format!("{}{name} = {value}\n", self.indent(block));
                self.insert(raw::line_end(self.text, block.inside.start), &line);
            }
            (None, None) => {}
        }
    }

    pub(super) fn remove_block(&mut self, block: &RawBlock<'_>) {
        self.remove(self.offset(block.kind)..(block.inside.end + 1).min(self.text.len()));
    }

    /// Removes a top-level block, and the empty line that set it apart.
    pub(super) fn remove_declaration(&mut self, block: &RawBlock<'_>) {
        self.remove_block(block);
        let Some((span, _)) = self.edits.last_mut() else { return };
        let (before, after) = (&self.text[..span.start], &self.text[span.end..]);
        let is_spaced = after.is_empty() || after.starts_with(['\r', '\n']);
        let gap = ["\n\r\n", "\n\n"].into_iter().find(|gap| before.ends_with(gap));
        if let Some(gap) = gap.filter(|_| is_spaced) {
            span.start -= gap.len() - 1;
        }
    }

    /// Adds an override after the existing ones, or before them and their comments.
    pub(super) fn add_override(
        &mut self,
        param: &RawBlock<'_>,
        body: &[(&str, String)],
        first: bool,
    ) {
        let limit = param.blocks.first().filter(|_| first).unwrap_or(param).inside.end;
        let attributes = param.attributes.iter().map(|(_, span)| span.end);
        let ends = attributes.chain(param.blocks.iter().map(|block| block.inside.end));
        let after = ends.filter(|end| *end < limit).max().unwrap_or(param.inside.start);
        let indent = self.indent(param);
        let width = body.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let lines =
            body.iter().map(|(name, value)| format!("{indent}{indent}{name:width$} = {value}\n"));
        let block = format!("{indent}override {{\n{}{indent}}}\n", lines.collect::<String>());
        self.insert(raw::line_end(self.text, after), &block);
    }

    /// Adds an entry after the block `last`. `label` is a string literal.
    pub(super) fn add_entry(&mut self, last: &RawBlock<'_>, label: &str, body: &[(&str, String)]) {
        let start = self.offset(last.kind);
        let before = &self.text[self.line_start(start)..start];
        let indent = &before[..before.len() - before.trim_start().len()];
        let width = body.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let line =
            |(name, value): &(&str, String)| format!("{indent}{indent}{name:width$} = {value}\n");
        let inside = match body {
            [(name, value)] => format!(" {name} = {value} "),
            _ => format!("\n{}{indent}", body.iter().map(line).collect::<String>()),
        };
        let entry = format!("{indent}entry {label} {{{inside}}}\n");
        self.insert(raw::line_end(self.text, last.inside.end), &entry);
    }

    /// Adds a declaration after a top-level block.
    pub(super) fn add_after(&mut self, block: &RawBlock<'_>, declaration: &str) {
        let at = raw::line_end(self.text, block.inside.end);
        let gap = if self.text[..at].ends_with('\n') { "\n" } else { "\n\n" };
        self.insert(at, &format!("{gap}{declaration}\n"));
    }

    /// Adds a block after a top-level one, whose indentation it takes.
    pub(super) fn add_declaration(
        &mut self,
        after: &RawBlock<'_>,
        (kind, name): (&str, &str),
        body: &[(&str, String)],
    ) {
        let indent = Some(self.indent(after)).filter(|text| !text.is_empty()).unwrap_or("  ");
        let width = body.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
        let lines = body.iter().map(|(name, value)| format!("{indent}{name:width$} = {value}\n"));
        self.add_after(after, &format!("{kind} \"{name}\" {{\n{}}}", lines.collect::<String>()));
    }

    /// Returns the edited text. A file that passed `cairn fmt --check` still does.
    pub(super) fn finish(mut self) -> String {
        self.edits.sort_by_key(|(span, _)| (span.start, span.end));
        let (mut edited, mut done) = (String::new(), 0);
        for (span, text) in &self.edits {
            edited.extend([self.text.get(done..span.start).unwrap_or(""), text.as_str()]);
            done = done.max(span.end);
        }
        edited.push_str(&self.text[done..]);
        match lang::format(self.text).is_ok_and(|formatted| formatted == self.text) {
            true => lang::format(&edited).unwrap_or(edited),
            false => edited,
        }
    }

    fn insert(&mut self, at: usize, lines: &str) {
        let newline = if self.text.contains("\r\n") { "\r\n" } else { "\n" };
        self.edits.push((at..at, lines.replace('\n', newline)));
    }

    /// Removes a statement, and its line unless that has a comment.
    fn remove(&mut self, span: Range<usize>) {
        let line = self.line_start(span.start)..raw::line_end(self.text, span.end);
        let is_alone = self.text[line.clone()].trim().len() == span.len();
        self.edits.push((if is_alone { line } else { span }, String::new()));
    }

    /// The indentation of a block's attributes.
    fn indent(&self, block: &RawBlock<'_>) -> &'a str {
        let at = block.attributes.first().map_or(0, |(name, _)| self.offset(name));
        let before = &self.text[self.line_start(at)..at];
        &before[..before.len() - before.trim_start().len()]
    }

    fn line_start(&self, at: usize) -> usize {
        self.text[..at].rfind('\n').map_or(0, |newline| newline + 1)
    }

    /// The position of a slice of the text.
    fn offset(&self, slice: &str) -> usize {
        slice.as_ptr().addr() - self.text.as_ptr().addr()
    }
}
