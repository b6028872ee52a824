//! Writes a comparison as text for a terminal.

use std::io::{self, Write};

use cairn_ruleset::plan::review::{EDITS_SHOWN, Review, Reviewed};
use cairn_ruleset::plan::{Action, ContentChange, Decision, Detail, Extent};
use cairn_types::text::sanitize;

/// Display limits without `--full`: changes of each sort, and the consequences of one change.
const CHANGE_COUNT_SHOWN: usize = 50;
const EFFECT_COUNT_SHOWN: usize = 12;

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
        let gap = if comparison.is_empty() { "" } else { "\n" };
        writeln!(self.out, "{gap}{}", comparison.summary())
    }

    fn changes(&mut self, all: &[Reviewed]) -> io::Result<()> {
        let shown = self.limit(CHANGE_COUNT_SHOWN);
        all.iter().take(shown).try_for_each(|change| self.change(change))?;
        self.more("", all.len().saturating_sub(shown))
    }

    fn change(&mut self, Reviewed { change, effects }: &Reviewed) -> io::Result<()> {
        let (kind, name) = change.title();
        self.head(change.action, kind, name)?;
        let mut more = 0;
        for (details, brief) in [(&change.details, EDITS_SHOWN), (effects, EFFECT_COUNT_SHOWN)] {
            let shown = self.limit(brief);
            for detail in details.iter().take(shown) {
                self.detail(&self.extent.detail(detail), change.action, "")?;
            }
            more += details.len().saturating_sub(shown);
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
        let details: Box<dyn Iterator<Item = Detail>> = match self.extent {
            Extent::Full => Box::new(change.details()),
            _ => Box::new(change.excerpt(0).details.into_iter().flatten()),
        };
        for detail in details {
            self.detail(&detail, change.action, ":")?;
        }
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
