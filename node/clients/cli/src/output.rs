//! Output of the subcommands: data on stdout, as a table or as JSON.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::Relaxed;

use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::text;
use clap::ValueEnum;
use serde::Serialize;

/// An output format that every subcommand supports. The JSON is a superset of the table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// Aligned columns.
    #[default]
    Table,
    /// One JSON document, or one per line for commands that stream.
    Json,
}

/// The values of `-o`: the formats of every subcommand, and those specific to one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    /// Human-readable text
    #[default]
    Table,
    /// One JSON document, or one per line for commands that stream
    Json,
    /// JUnit XML
    Junit,
    /// GitHub Actions annotations
    Github,
    /// SARIF 2.1.0, for code scanning
    Sarif,
    /// CSV, for spreadsheets
    Csv,
}

impl Output {
    /// Returns the format for a subcommand that supports only tables and JSON.
    ///
    /// # Errors
    /// Exit code 2 for a format specific to another subcommand.
    pub fn format(self) -> Result<Format, Failure> {
        match self {
            Output::Table => Ok(Format::Table),
            Output::Json => Ok(Format::Json),
            Output::Junit => Err(Failure::usage("only `cairn test` supports -o junit")
                .hint("use -o table or -o json")),
            Output::Github | Output::Sarif => {
                Err(Failure::usage("only `cairn check` supports -o github and -o sarif")
                    .hint("use -o table or -o json"))
            }
            Output::Csv => Err(Failure::usage("only `cairn sim` and `cairn export` support -o csv").hint(
                "use -o table or -o json; `cairn export table` writes loot tables for a spreadsheet",
            )),
        }
    }

    #[must_use]
    pub fn error_format(self) -> Format {
        match self {
            Output::Json => Format::Json,
            Output::Table | Output::Junit | Output::Github | Output::Sarif | Output::Csv => {
                Format::Table
            }
        }
    }
}

/// Writes lines to stdout with control characters escaped. See [`raw`] for write errors.
pub fn line(text: &str) {
    write_parts(&[&text::sanitize_lines(text), "\n"]);
}

/// Writes `text` to stdout unescaped.
///
/// A broken pipe (`| head`) is not an error: the subcommand finishes and keeps its exit code. Any other
/// failure, such as a full disk, is reported once on stderr and makes the process exit with 1 (see
/// [`exit_code`]).
pub fn raw(text: &str) {
    write_parts(&[text]);
}

/// State of stdout: one of the constants below.
static STDOUT: AtomicU8 = AtomicU8::new(OPEN);
const OPEN: u8 = 0;
const BROKEN_PIPE: u8 = 1;
const FAILED: u8 = 2;

fn write_parts(parts: &[&str]) {
    if STDOUT.load(Relaxed) != OPEN {
        return;
    }
    let mut out = io::stdout().lock();
    let mut result = parts.iter().try_for_each(|part| out.write_all(part.as_bytes()));
    result = result.and_then(|()| out.flush());
    match result {
        Ok(()) => {}
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {
            STDOUT.store(BROKEN_PIPE, Relaxed);
        }
        Err(error) => {
            STDOUT.store(FAILED, Relaxed);
            note(&format!("error: cannot write to standard output: {error}"));
        }
    }
}

/// Returns whether stdout is still writable. Streaming subcommands stop once it is not.
pub fn is_open() -> bool {
    STDOUT.load(Relaxed) == OPEN
}

/// Returns `exit`, or exit code 1 if a write to stdout has failed.
pub fn exit_code(exit: Exit) -> Exit {
    if STDOUT.load(Relaxed) == FAILED { Exit::Internal } else { exit }
}

/// Writes a line to stdout and ignores errors, so that a closed pipe cannot stop a server.
pub fn log_line(text: &str) {
    let mut out = io::stdout().lock();
    let _ = out
        .write_all(text::sanitize_lines(text).as_bytes())
        .and_then(|()| out.write_all(b"\n"))
        .and_then(|()| out.flush());
}

tokio::task_local! {
    static LISTENER: Box<dyn Fn(&str) + Send>;
}

/// Runs a command, and also passes each warning that it prints to `listener`.
pub async fn with_warnings<T>(
    listener: impl Fn(&str) + Send + 'static,
    command: impl Future<Output = T>,
) -> T {
    LISTENER.scope(Box::new(listener), command).await
}

/// Writes a line of progress or advice to stderr; it is lost when stderr is closed.
pub fn note(text: &str) {
    if let Some(warning) = text.trim_start().strip_prefix("warning: ") {
        // There is no listener outside `with_warnings`.
        _ = LISTENER.try_with(|listener| listener(warning));
    }
    let mut out = io::stderr().lock();
    let text = text::sanitize_lines(text);
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.write_all(b"\n"));
}

/// Asks a question whose default is no. Returns `None` without a terminal.
pub async fn confirm(question: &str) -> Option<bool> {
    if !(io::stdin().is_terminal() && io::stderr().is_terminal()) {
        return None;
    }
    if write!(io::stderr(), "{} [y/N] ", text::sanitize(question)).is_err() {
        return Some(false);
    }
    // Not a blocking task, for which the runtime would wait after Ctrl-C.
    let (sender, answer) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(io::stdin().lines().next()));
    let line = answer.await.ok().flatten().and_then(Result::ok).unwrap_or_default();
    Some(matches!(line.trim().to_lowercase().as_str(), "y" | "yes"))
}

/// Prints one JSON document on one line.
pub fn json<T: Serialize>(value: &T) -> Result<(), Failure> {
    let text = serde_json::to_string(value)
        .map_err(|error| Failure::internal(format!("cannot encode the output as JSON: {error}")))?;
    line(&text);
    Ok(())
}

/// A chunked stdout writer for documents of any size, escaped as by [`line()`]. A write must not split a
/// character or color sequence. Writes fail once stdout is closed, which stops the producer early.
#[derive(Default)]
pub struct Stream(Vec<u8>);

impl Stream {
    const CHUNK_BYTES: usize = 64 << 10;

    /// Flushes the buffer. `result` is the producer's result.
    ///
    /// # Errors
    /// Fails if the producer failed. Errors of stdout itself are handled by [`raw`].
    pub fn finish(mut self, result: io::Result<()>) -> Result<(), Failure> {
        match result.and_then(|()| self.flush()) {
            Err(error) if is_open() => {
                Err(Failure::internal(format!("cannot encode the output: {error}")))
            }
            _ => Ok(()),
        }
    }
}

impl io::Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.extend_from_slice(bytes);
        if self.0.len() >= Stream::CHUNK_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        raw(&text::sanitize_lines(&String::from_utf8_lossy(&self.0)));
        self.0.clear();
        if is_open() { Ok(()) } else { Err(io::ErrorKind::BrokenPipe.into()) }
    }
}

/// Prints a subcommand's error: JSON on stdout with `-o json`, otherwise text on stderr.
pub fn failure(format: Format, failure: &Failure) {
    match format {
        Format::Json => line(&failure.to_json()),
        Format::Table => note(&failure.to_text()),
    }
}

/// Aligns rows in columns two spaces apart, without trailing whitespace. Cells are escaped, so user input
/// cannot break the layout.
pub fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let escape =
        |row: &Vec<String>| row.iter().map(|cell| text::sanitize(cell).into_owned()).collect();
    let rows: Vec<Vec<String>> = rows.iter().map(escape).collect();
    let mut widths: Vec<usize> = head.iter().map(|cell| text::width(cell)).collect();
    for row in &rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(text::width(cell));
        }
    }
    let mut text = String::new();
    let first: Vec<String> = head.iter().map(|cell| (*cell).to_owned()).collect();
    for row in std::iter::once(&first).chain(&rows) {
        let mut line = String::new();
        for (width, cell) in widths.iter().zip(row) {
            line += &text::padded(cell, width + 2);
        }
        if !text.is_empty() {
            text.push('\n');
        }
        text.push_str(line.trim_end());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_align_and_lines_have_no_trailing_blanks() {
        let rows = vec![
            vec!["crypt_drop".to_owned(), "1".to_owned()],
            vec!["x".to_owned(), "22".to_owned()],
        ];
        assert_eq!(table(&["RULE", "N"], &rows), "RULE        N\ncrypt_drop  1\nx           22");
    }

    #[test]
    fn columns_align_with_wide_and_combining_characters() {
        let rows =
            [["金币", "1"], ["e\u{301}pe\u{301}e", "2"]].map(|row| row.map(str::to_owned).to_vec());
        assert_eq!(table(&["ITEMS", "N"], &rows), "ITEMS  N\n金币   1\ne\u{301}pe\u{301}e   2");
    }
}
