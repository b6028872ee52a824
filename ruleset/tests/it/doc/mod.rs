//! Extracts and compiles the fenced examples of the language reference and the error pages.

use cairn_ruleset::lang::{Source, check_with_cases, line_col};

/// A fenced code block.
pub(crate) struct Block {
    pub(crate) path: String,
    /// One-based line of the opening fence.
    pub(crate) line: usize,
    /// The info string, such as `hcl` or `hcl,error C0412`.
    pub(crate) info: String,
    pub(crate) text: String,
}

pub(crate) fn blocks(path: &str, document: &str) -> Vec<Block> {
    let mut blocks = Vec::new();
    let mut open: Option<Block> = None;
    for (index, line) in document.lines().enumerate() {
        match (line.strip_prefix("```"), open.take()) {
            (Some(info), None) => {
                let (path, info) = (path.to_owned(), info.to_owned());
                open = Some(Block { path, line: index + 1, info, text: String::new() });
            }
            (Some(_), Some(block)) => blocks.push(block),
            (None, Some(mut block)) => {
                block.text.push_str(line);
                block.text.push('\n');
                open = Some(block);
            }
            (None, None) => {}
        }
    }
    assert!(open.is_none(), "a block of {path} is not closed");
    blocks
}

impl Block {
    /// Splits the block into source files at each `# file: name` line.
    pub(crate) fn sources(&self) -> Vec<Source> {
        let mut sources = Vec::new();
        for line in self.text.split_inclusive('\n') {
            if let Some(name) = line.strip_prefix("# file: ") {
                sources.push(Source { name: name.trim_end().to_owned(), text: String::new() });
                continue;
            }
            if sources.is_empty() {
                sources.push(Source { name: "example.rules.hcl".to_owned(), text: String::new() });
            }
            if let Some(source) = sources.last_mut() {
                source.text.push_str(line);
            }
        }
        sources
    }

    /// Compiles the block. Returns the distinct diagnostic codes, and a report for failure messages.
    pub(crate) fn diagnostics(&self) -> (Vec<String>, String) {
        let (mut codes, lines) = diagnostics(&self.sources());
        // Examples are minimal, so they may have unused declarations.
        codes.retain(|code| code != "C1101" || self.info.ends_with("C1101"));
        (codes, format!("{}:{}: {}\n{lines}", self.path, self.line, self.info))
    }
}

/// Compiles a rule set. Returns the distinct diagnostic codes, and a report for failure messages.
pub(crate) fn diagnostics(sources: &[Source]) -> (Vec<String>, String) {
    let mut sorted = sources.to_vec();
    sorted.sort();
    let checked = check_with_cases(&sorted).checked;
    let mut codes: Vec<String> =
        checked.diagnostics.iter().map(|found| found.code.to_string()).collect();
    codes.sort();
    codes.dedup();
    let lines: Vec<String> = (checked.diagnostics.iter())
        .take(20)
        .map(|found| {
            let source = sorted.get(found.span.file as usize);
            let (name, text) = source.map_or(("", ""), |source| (&source.name, &source.text));
            let (line, column) = line_col(text, found.span.start);
            format!("  {name}:{line}:{column}: {} {}", found.code, found.message)
        })
        .collect();
    (codes, lines.join("\n"))
}
