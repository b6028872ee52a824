//! Writes a comparison as text for a terminal.

use std::io::{self, Write};

use cairn_ruleset::plan::review::{EDITS_SHOWN, Line, Review, Reviewed};
use cairn_ruleset::plan::{Action, ContentChange, Decision, Detail, Extent};
use cairn_types::text::sanitize;

/// Display limits without `--full`: changes of each sort, and the consequences of one change.
const CHANGE_COUNT_SHOWN: usize = 50;
const EFFECT_COUNT_SHOWN: usize = 12;
const INDENT: usize = 4;

/// The action that a detail with one value stands for, the separator after its name, and its indentation.
type Style<'a> = (Action, &'a str, usize);

pub(super) struct Text<'a, W> {
    pub(super) out: W,
    pub(super) extent: Extent,
    pub(super) colour: bool,
    /// The flag or command that shows everything.
    pub(super) for_more: &'a str,
}

impl<W: Write> Text<'_, W> {
    pub(super) fn review(&mut self, review: &Review<'_>) -> io::Result<()> {
        let (comparison, shown) = (review.comparison, self.limit(CHANGE_COUNT_SHOWN));
        self.changes(&review.edited)?;
        let content = comparison.content(self.extent);
        let more = content.len().saturating_sub(shown);
        content.take(shown).try_for_each(|change| self.content(change))?;
        self.more("", more)?;
        self.changes(&review.affected)?;
        for gap in &review.gaps {
            writeln!(self.out, "not compared: {}", sanitize(gap))?;
        }
        let gap = if comparison.is_empty() { "" } else { "\n" };
        writeln!(self.out, "{gap}{}", comparison.summary())
    }

    fn changes(&mut self, all: &[Reviewed]) -> io::Result<()> {
        let shown = self.limit(CHANGE_COUNT_SHOWN);
        all.iter().take(shown).try_for_each(|change| self.change(change))?;
        self.more("", all.len().saturating_sub(shown))
    }

    fn change(
        &mut self,
        Reviewed { change, edits, effects, values, amounts }: &Reviewed,
    ) -> io::Result<()> {
        let (kind, name) = change.title();
        self.head(change.action, kind, name)?;
        let mut more = 0;
        for (lines, brief) in [(edits, EDITS_SHOWN), (effects, EFFECT_COUNT_SHOWN)] {
            more += self.lines(lines, brief, (change.action, "", INDENT))?;
        }
        for (heading, lines, brief) in [
            ("players get", values, EDITS_SHOWN),
            ("pays on generated inputs", amounts, usize::MAX),
        ] {
            if !lines.is_empty() {
                write!(self.out, "\n{}{heading}:", " ".repeat(INDENT))?;
                more += self.lines(lines, brief, (Action::Added, ":", INDENT + 2))?;
            }
        }
        writeln!(self.out)?;
        self.more("    ", more)?;
        self.breaks(&change.breaks)?;
        match &change.decision {
            Some(Decision::Differs(witness)) => {
                writeln!(self.out, "    decides differently {}", witness.line())
            }
            Some(Decision::NoDifferenceFound { inputs }) => {
                let both = if change.partial { "in what could be compared, " } else { "" };
                writeln!(self.out, "    {both}no difference found in {inputs} inputs")
            }
            Some(Decision::NotCompared { reason }) => {
                writeln!(self.out, "    not compared: {reason}")
            }
            None => Ok(()),
        }
    }

    fn content(&mut self, change: ContentChange<'_>) -> io::Result<()> {
        self.head(change.action, change.kind.word(), change.name)?;
        write!(self.out, ": {}", change.totals)?;
        // The whole of a large table is streamed, in the order of its keys.
        let style = (change.action, ":", INDENT);
        let more = match self.extent {
            Extent::Full => {
                change.details().try_for_each(|one| self.detail(&one, style)).map(|()| 0)
            }
            _ => self.lines(&change.excerpt(0).details[0], usize::MAX, style),
        }?;
        writeln!(self.out)?;
        for line in change.diff() {
            let escaped = line.split('\t').map(sanitize).collect::<Vec<_>>().join("\t");
            let line = match line.as_bytes().first() {
                Some(b'+') => self.colored(Action::Added, escaped),
                Some(b'-') => self.colored(Action::Removed, escaped),
                _ => escaped,
            };
            // The bar keeps a file's line from starting a line of the output, where it could close a
            // Markdown code block or be read as a command by a CI runner.
            writeln!(self.out, "    | {line}")?;
        }
        self.more("    ", more + change.omitted())?;
        self.breaks(change.breaks)
    }

    fn head(&mut self, action: Action, kind: &str, name: &str) -> io::Result<()> {
        let sign = match action {
            Action::Added => "+",
            Action::Changed => "~",
            Action::Removed => "-",
        };
        let sign = self.colored(action, sign.to_owned());
        write!(self.out, "{sign} {kind} {}", sanitize(name))
    }

    /// Writes the first lines with their items, and returns the number that it has left out.
    fn lines(&mut self, lines: &[Line], brief: usize, style: Style<'_>) -> io::Result<usize> {
        let mut more = lines.len().saturating_sub(self.limit(brief));
        for line in lines.iter().take(self.limit(brief)) {
            self.detail(&self.extent.detail(&line.detail), style)?;
            more +=
                self.lines(&line.items, Line::ITEMS_SHOWN, (Action::Changed, ":", style.2 + 2))?;
        }
        Ok(more)
    }

    /// Writes a detail on a new line, or on the change's line if the detail has no name.
    fn detail(&mut self, detail: &Detail, (action, colon, indent): Style<'_>) -> io::Result<()> {
        if !detail.what.is_empty() {
            write!(self.out, "\n{}{}", " ".repeat(indent), sanitize(&detail.what))?;
        }
        match (detail.old.as_deref().map(sanitize), detail.new.as_deref().map(sanitize), action) {
            (Some(old), Some(new), _) => write!(self.out, "{colon} {old} → {new}"),
            (None, Some(value), Action::Added) | (Some(value), None, Action::Removed) => {
                write!(self.out, "{colon} {value}")
            }
            (None, Some(new), _) => write!(self.out, " added: {new}"),
            (Some(old), None, _) => write!(self.out, " removed: {old}"),
            (None, None, _) => Ok(()),
        }
    }

    fn breaks(&mut self, breaks: &[String]) -> io::Result<()> {
        breaks.iter().try_for_each(|message| {
            writeln!(self.out, "    ! breaking: {} (see `cairn breaking`)", sanitize(message))
        })
    }

    fn more(&mut self, indent: &str, count: usize) -> io::Result<()> {
        match count {
            0 => Ok(()),
            _ => writeln!(self.out, "{indent}… and {count} more ({} shows them)", self.for_more),
        }
    }

    fn limit(&self, brief: usize) -> usize {
        if self.extent == Extent::Full { usize::MAX } else { brief }
    }

    fn colored(&self, action: Action, text: String) -> String {
        let code = match action {
            Action::Added => 32,
            Action::Changed => 33,
            Action::Removed => 31,
        };
        if self.colour { format!("\u{1b}[{code}m{text}\u{1b}[0m") } else { text }
    }
}
