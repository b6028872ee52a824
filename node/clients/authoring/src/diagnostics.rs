//! Renders compiler diagnostics as text (file, line, caret, code, cause, fix) and as JSON.

use std::io::IsTerminal as _;
use std::ops::Range;

use annotate_snippets::renderer::DecorStyle;
use annotate_snippets::{AnnotationKind, Group, Level, Origin, Renderer, Snippet};
use cairn_ruleset::data::Problem;
use cairn_ruleset::lang::{Code, Diagnostic, Problems, Severity, Source, Span};
use cairn_types::finding::{Finding, Label, SourceSpan};
use cairn_types::text::plural;
use serde::Serialize;

/// Number of context lines around an annotated span.
const CONTEXT_LINE_COUNT: usize = 1;
/// Maximum size of the excerpt for one span. A longer excerpt, as in a single-line file, is trimmed around
/// the span to bound the rendering cost.
const WINDOW_BYTES_MAX: usize = 4_096;

/// Maximum number of codes that [`explain`] lists. The rest appear once these are fixed.
const EXPLAINED_COUNT_MAX: usize = 4;

/// Errors and warnings in one run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tally {
    pub errors: usize,
    pub warnings: usize,
}

impl Tally {
    pub fn of(diagnostics: &[Diagnostic]) -> Tally {
        let errors =
            diagnostics.iter().filter(|diagnostic| diagnostic.severity == Severity::Error).count();
        Tally { errors, warnings: diagnostics.len() - errors }
    }

    /// Formats the counts, as in `3 errors, 1 warning`.
    pub fn show(self) -> String {
        format!("{}, {}", plural(self.errors, "error"), plural(self.warnings, "warning"))
    }
}

/// Returns a diagnostic's underlying problem if that has a line number in a table source or plain file. A
/// problem with a whole file, which may not exist, is reported at the block that references the file.
pub fn line_problem<'a>(problems: &'a Problems, diagnostic: &Diagnostic) -> Option<&'a Problem> {
    problems.of(diagnostic).filter(|problem| problem.line > 0)
}

/// The position of a [`line_problem`] problem.
pub fn problem_location(problem: &Problem) -> SourceSpan {
    let (line, column) = (problem.line as usize, problem.column.max(1) as usize);
    SourceSpan { file: problem.file.clone(), line, column, end_line: line, end_column: column }
}

/// Converts diagnostics to their serializable form.
pub fn findings(
    sources: &[Source],
    diagnostics: &[Diagnostic],
    problems: &Problems,
) -> Vec<Finding> {
    let label = |span, text: &str| Label { span: locate(sources, span), message: text.to_owned() };
    let finding = |diagnostic: &Diagnostic| {
        let mut labels: Vec<_> =
            diagnostic.labels.iter().map(|(span, text)| label(*span, text)).collect();
        let (message, location) = match line_problem(problems, diagnostic) {
            Some(problem) => {
                labels.push(label(diagnostic.span, "read by this block"));
                (problem.message.clone(), problem_location(problem))
            }
            None => (diagnostic.message.clone(), locate(sources, diagnostic.span)),
        };
        let (code, severity) = (diagnostic.code.to_string(), severity_name(diagnostic.severity));
        let (cause, fix) = (diagnostic.cause.clone(), diagnostic.help.clone());
        Finding { code, severity, message, span: location, labels, cause, fix }
    };
    diagnostics.iter().map(finding).collect()
}

/// Renders diagnostics as text. See [`colour_on_stdout`] for the `colour` argument.
pub fn render(
    sources: &[Source],
    diagnostics: &[Diagnostic],
    problems: &Problems,
    colour: bool,
) -> String {
    let renderer = if colour { Renderer::styled() } else { Renderer::plain() };
    let renderer = renderer.decor_style(DecorStyle::Ascii);
    let mut text = String::new();
    for diagnostic in diagnostics {
        if !text.is_empty() {
            text.push_str("\n\n");
        }
        text.push_str(&renderer.render(&[group(
            sources,
            diagnostic,
            line_problem(problems, diagnostic),
        )]));
    }
    text
}

/// Returns the `cairn explain` hint for the diagnostics, or `None` if there are none.
pub fn explain(diagnostics: &[Diagnostic]) -> Option<String> {
    let mut codes: Vec<Code> = Vec::new();
    for diagnostic in diagnostics {
        if !codes.contains(&diagnostic.code) {
            codes.push(diagnostic.code);
        }
    }
    let codes: Vec<String> = codes.iter().map(ToString::to_string).collect();
    explain_codes(codes.iter().map(String::as_str).collect())
}

/// Like [`explain`], for distinct codes in order of importance. Codes over the limit are only counted.
pub fn explain_codes(codes: Vec<&str>) -> Option<String> {
    let (shown, more) = codes.split_at(codes.len().min(EXPLAINED_COUNT_MAX));
    let more = match more.len() {
        0 => String::new(),
        1 => "  # and 1 more code".to_owned(),
        count => format!("  # and {count} more codes"),
    };
    (!shown.is_empty()).then(|| format!("explain: cairn explain {}{more}", shown.join(" ")))
}

/// Returns whether stdout is a terminal and `NO_COLOR` is unset.
pub fn colour_on_stdout() -> bool {
    std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none()
}

fn severity_name(severity: Severity) -> &'static str {
    match severity {
        Severity::Error => "error",
        Severity::Warning => "warning",
    }
}

fn group<'a>(
    sources: &'a [Source],
    diagnostic: &'a Diagnostic,
    problem: Option<&'a Problem>,
) -> Group<'a> {
    let level = match diagnostic.severity {
        Severity::Error => Level::ERROR,
        Severity::Warning => Level::WARNING,
    };
    let message = problem.map_or(&diagnostic.message, |problem| &problem.message);
    let mut group = Group::with_title(level.primary_title(message).id(diagnostic.code.to_string()));
    if let Some(problem) = problem {
        // The line is not quoted: the file may be binary, or hold a secret.
        let SourceSpan { file, line, column, .. } = problem_location(problem);
        group = group.element(Origin::path(file).line(line).char_column(column));
    } else if let Some(source) = sources.get(diagnostic.span.file as usize) {
        let window = Window::around(&source.text, &[range(&source.text, diagnostic.span)]);
        let mut snippet = window.snippet(source).annotation(
            AnnotationKind::Primary.span(window.relative_range(&source.text, diagnostic.span)),
        );
        let mut distant = Vec::new();
        for (span, label) in &diagnostic.labels {
            let near = span.file == diagnostic.span.file
                && window.bytes.start <= span.start as usize
                && span.end as usize <= window.bytes.end;
            if near {
                let local = window.relative_range(&source.text, *span);
                snippet =
                    snippet.annotation(AnnotationKind::Context.span(local).label(label.as_str()));
            } else {
                distant.push((*span, label));
            }
        }
        group = group.element(snippet);
        for (span, label) in distant {
            let Some(source) = sources.get(span.file as usize) else { continue };
            let window = Window::around(&source.text, &[range(&source.text, span)]);
            let mark = AnnotationKind::Context.span(window.relative_range(&source.text, span));
            group = group.element(window.snippet(source).annotation(mark.label(label.as_str())));
        }
    }
    if !diagnostic.cause.is_empty() {
        group = group.element(Level::NOTE.with_name("cause").message(&diagnostic.cause));
    }
    if !diagnostic.help.is_empty() {
        group = group.element(Level::HELP.with_name("fix").message(&diagnostic.help));
    }
    group
}

/// A source excerpt, which consists of whole lines unless they are too long.
struct Window {
    bytes: Range<usize>,
    line: usize,
}

impl Window {
    fn around(text: &str, marks: &[Range<usize>]) -> Window {
        let start = marks.iter().map(|mark| mark.start).min().unwrap_or(0);
        let end = marks.iter().map(|mark| mark.end).max().unwrap_or(0);
        let mut from = line_start(text, start);
        for _ in 0..CONTEXT_LINE_COUNT {
            from = line_start(text, from.saturating_sub(1));
        }
        let mut to = line_end(text, end);
        for _ in 0..CONTEXT_LINE_COUNT {
            to = line_end(text, (to + 1).min(text.len()));
        }
        if start - from > WINDOW_BYTES_MAX / 2 {
            from = floor_boundary(text, start - WINDOW_BYTES_MAX / 4);
        }
        if to - from > WINDOW_BYTES_MAX {
            to = floor_boundary(text, from + WINDOW_BYTES_MAX);
        }
        let line = 1 + text.as_bytes()[..from].iter().filter(|byte| **byte == b'\n').count();
        Window { bytes: from..to, line }
    }

    fn snippet<'a>(&self, source: &'a Source) -> Snippet<'a, annotate_snippets::Annotation<'a>> {
        Snippet::source(&source.text[self.bytes.clone()])
            .line_start(self.line)
            .path(source.name.as_str())
            .fold(true)
    }

    fn relative_range(&self, text: &str, span: Span) -> Range<usize> {
        let mark = range(text, span);
        let clamp = |at: usize| at.clamp(self.bytes.start, self.bytes.end) - self.bytes.start;
        clamp(mark.start)..clamp(mark.end)
    }
}

/// Converts a span to a byte range, clamped to the text and to character boundaries.
fn range(text: &str, span: Span) -> Range<usize> {
    let start = floor_boundary(text, span.start as usize);
    let end = floor_boundary(text, span.end as usize).max(start);
    start..end
}

fn floor_boundary(text: &str, at: usize) -> usize {
    let mut at = at.min(text.len());
    while !text.is_char_boundary(at) {
        at -= 1;
    }
    at
}

fn line_start(text: &str, at: usize) -> usize {
    text[..floor_boundary(text, at)].rfind('\n').map_or(0, |newline| newline + 1)
}

fn line_end(text: &str, at: usize) -> usize {
    let at = floor_boundary(text, at);
    text[at..].find('\n').map_or(text.len(), |newline| at + newline)
}

fn locate(sources: &[Source], span: Span) -> SourceSpan {
    let Some(source) = sources.get(span.file as usize) else {
        return SourceSpan { file: String::new(), line: 1, column: 1, end_line: 1, end_column: 1 };
    };
    let mark = range(&source.text, span);
    let position = |at: usize| {
        let start = line_start(&source.text, at);
        let line = 1 + source.text[..start].matches('\n').count();
        (line, 1 + source.text[start..at].chars().count())
    };
    let ((line, column), (end_line, end_column)) = (position(mark.start), position(mark.end));
    SourceSpan { file: source.name.clone(), line, column, end_line, end_column }
}

#[cfg(test)]
mod tests {
    use super::explain_codes;

    #[test]
    fn explain_hint_counts_omitted_codes() {
        let line =
            |count: usize| explain_codes(["C1", "C2", "C3", "C4", "C5", "C6"][..count].to_vec());
        assert_eq!(line(0), None);
        assert_eq!(line(4).as_deref(), Some("explain: cairn explain C1 C2 C3 C4"));
        let one = "explain: cairn explain C1 C2 C3 C4  # and 1 more code";
        assert_eq!(line(5).as_deref(), Some(one));
        let two = "explain: cairn explain C1 C2 C3 C4  # and 2 more codes";
        assert_eq!(line(6).as_deref(), Some(two));
    }
}
