//! Writes a comparison as text for a terminal.

use std::io::{self, Write};

use cairn_ruleset::plan::{Action, Change, Comparison, ContentChange, Decision, Detail, Extent};
use cairn_types::text::sanitize;

/// Display limits without `--full`: rule changes and content changes, and details per rule change.
const CHANGE_COUNT_SHOWN: usize = 50;
const DETAIL_COUNT_SHOWN: usize = 12;

pub(super) struct Text<W> {
    pub(super) out: W,
    pub(super) extent: Extent,
    pub(super) colour: bool,
}

impl<W: Write> Text<W> {
    pub(super) fn comparison(&mut self, comparison: &Comparison<'_>) -> io::Result<()> {
        let (changes, shown) = (&comparison.plan().changes, self.limit(CHANGE_COUNT_SHOWN));
        changes
            .iter()
            .take(shown)
            .try_for_each(|change| self.change(&comparison.localized(change)))?;
        self.more("", changes.len().saturating_sub(shown))?;
        let content = comparison.content(self.extent);
        let more = content.len().saturating_sub(shown);
        content.take(shown).try_for_each(|change| self.content(change))?;
        self.more("", more)?;
        let gap = if comparison.is_empty() { "" } else { "\n" };
        writeln!(self.out, "{gap}{}", comparison.summary())
    }

    fn change(&mut self, change: &Change) -> io::Result<()> {
        let (kind, name) = change.title();
        self.head(change.action, kind, name)?;
        let shown = self.limit(DETAIL_COUNT_SHOWN);
        for detail in change.details.iter().take(shown) {
            self.detail(&self.extent.detail(detail), change.action, "")?;
        }
        writeln!(self.out)?;
        self.more("    ", change.details.len().saturating_sub(shown))?;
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
        change.details().try_for_each(|detail| self.detail(&detail, change.action, ":"))?;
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
        self.more("    ", change.omitted())?;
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

    /// Writes a detail on a new line, or on the change's line if the detail has no name.
    fn detail(&mut self, detail: &Detail, action: Action, colon: &str) -> io::Result<()> {
        if !detail.what.is_empty() {
            write!(self.out, "\n    {}", sanitize(&detail.what))?;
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
            _ => writeln!(self.out, "{indent}… and {count} more (--full shows them)"),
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
