//! Converts the language's spans, diagnostics and query results to protocol types.

use std::cell::RefCell;
use std::collections::BTreeMap;

use cairn_ruleset::lang::ide::{Analysis, Completion, CompletionKind, Lines, Outline};
use cairn_ruleset::lang::{Code, Diagnostic, Edit, Severity, Span};
use lsp_types::{
    CodeDescription, CompletionItem, CompletionItemKind, CompletionTextEdit,
    DiagnosticRelatedInformation, DiagnosticSeverity, DiagnosticTag, DocumentChanges,
    DocumentSymbol, Documentation, InsertTextFormat, Location, MarkupContent, MarkupKind,
    NumberOrString, OneOf, OptionalVersionedTextDocumentIdentifier, Position, Range,
    SymbolInformation, SymbolKind, TextDocumentEdit, TextEdit, Uri, WorkspaceEdit,
};

use crate::client::Client;
use crate::documents::Documents;
use crate::pages::Pages;
use crate::root::Root;

/// A converter for one rule set and one editor's capabilities.
pub(super) struct Convert<'a> {
    pub(super) analysis: &'a Analysis,
    pub(super) root: &'a Root,
    pub(super) client: Client,
    pub(super) documents: &'a Documents,
    /// Cached line indices by file. Building one is linear in the file's size.
    lines: RefCell<BTreeMap<u32, Lines<'a>>>,
}

impl<'a> Convert<'a> {
    pub(super) fn new(
        analysis: &'a Analysis,
        root: &'a Root,
        client: Client,
        documents: &'a Documents,
    ) -> Convert<'a> {
        Convert { analysis, root, client, documents, lines: RefCell::default() }
    }

    fn with_lines<T>(&self, file: u32, query: impl FnOnce(&Lines<'a>) -> T) -> T {
        let mut cache = self.lines.borrow_mut();
        let lines = cache.entry(file).or_insert_with(|| {
            let source = self.analysis.sources().get(file as usize);
            Lines::new(source.map_or("", |source| &source.text))
        });
        query(lines)
    }

    /// Converts a position to a byte offset.
    pub(super) fn offset(&self, file: u32, at: Position) -> u32 {
        let encoding = self.client.encoding;
        self.with_lines(file, |lines| lines.offset(at.line, at.character, encoding))
    }

    pub(super) fn range(&self, span: Span) -> Range {
        let encoding = self.client.encoding;
        self.with_lines(span.file, |lines| {
            let position = |offset| {
                let (line, column) = lines.position(offset, encoding);
                Position::new(line, column)
            };
            Range::new(position(span.start), position(span.end))
        })
    }

    /// Returns a file's canonical URI, which the server uses as its key.
    pub(super) fn key(&self, file: u32) -> Option<Uri> {
        let source = self.analysis.sources().get(file as usize)?;
        self.root.uri(&source.name)
    }

    /// Returns a file's URI in the editor's spelling.
    pub(super) fn uri(&self, file: u32) -> Option<Uri> {
        Some(self.documents.client_uri(self.key(file)?))
    }

    pub(super) fn location(&self, span: Span) -> Option<Location> {
        Some(Location { uri: self.uri(span.file)?, range: self.range(span) })
    }

    pub(super) fn diagnostic(
        &self,
        found: &Diagnostic,
        pages: &mut Pages,
    ) -> lsp_types::Diagnostic {
        let severity = match found.severity {
            Severity::Error => DiagnosticSeverity::ERROR,
            Severity::Warning => DiagnosticSeverity::WARNING,
        };
        let related: Vec<DiagnosticRelatedInformation> = found
            .labels
            .iter()
            .filter_map(|(span, message)| {
                let location = self.location(*span)?;
                Some(DiagnosticRelatedInformation { location, message: message.clone() })
            })
            .collect();
        let page = || pages.uri(found.code).map(|href| CodeDescription { href });
        let mut message = found.message.clone();
        for (label, text) in [("cause", &found.cause), ("fix", &found.help)] {
            if !text.is_empty() {
                message.push_str(&format!("\n{label}: {text}"));
            }
        }
        lsp_types::Diagnostic {
            range: self.range(found.span),
            severity: Some(severity),
            code: Some(NumberOrString::String(found.code.to_string())),
            code_description: self.client.code_description.then(page).flatten(),
            source: Some("cairn".to_owned()),
            message,
            related_information: (self.client.related_information && !related.is_empty())
                .then_some(related),
            tags: self.tag(found.code).map(|tag| vec![tag]),
            data: None,
        }
    }

    /// A diagnostic about a line of a table source or a plain file, for that file.
    pub(super) fn problem(
        &self,
        found: &Diagnostic,
        pages: &mut Pages,
    ) -> Option<(Uri, lsp_types::Diagnostic)> {
        let problem = self.analysis.problems().of(found)?;
        let line = problem.line.checked_sub(1)?;
        let found = Diagnostic { message: problem.message.clone(), ..found.clone() };
        // Mark the whole line, because the column may be a spreadsheet column.
        let range = Range::new(Position::new(line, 0), Position::new(line + 1, 0));
        let diagnostic = lsp_types::Diagnostic { range, ..self.diagnostic(&found, pages) };
        Some((self.root.uri(&problem.file)?, diagnostic))
    }

    /// Returns the tag that makes the editor fade unused code or strike through deprecated code.
    fn tag(&self, code: Code) -> Option<DiagnosticTag> {
        match code {
            Code::Unused | Code::RepeatedEntry if self.client.unnecessary => {
                Some(DiagnosticTag::UNNECESSARY)
            }
            Code::Deprecated if self.client.deprecated => Some(DiagnosticTag::DEPRECATED),
            _ => None,
        }
    }

    /// Converts edits to a workspace edit, tagged with the document versions that they apply to.
    pub(super) fn workspace_edit(&self, edits: &[Edit]) -> WorkspaceEdit {
        let mut files: BTreeMap<Uri, Vec<TextEdit>> = BTreeMap::new();
        for edit in edits {
            if let Some(key) = self.key(edit.span.file) {
                let change = TextEdit { range: self.range(edit.span), new_text: edit.text.clone() };
                files.entry(key).or_default().push(change);
            }
        }
        workspace_edit(files, self.client, self.documents)
    }

    pub(super) fn completion(&self, rank: usize, item: Completion) -> CompletionItem {
        let kind = match item.kind {
            CompletionKind::Block => CompletionItemKind::SNIPPET,
            CompletionKind::Attribute => CompletionItemKind::PROPERTY,
            CompletionKind::Reference => CompletionItemKind::VARIABLE,
            CompletionKind::Value => CompletionItemKind::ENUM_MEMBER,
            CompletionKind::Function => CompletionItemKind::FUNCTION,
            CompletionKind::Type => CompletionItemKind::STRUCT,
            CompletionKind::Root => CompletionItemKind::MODULE,
        };
        let snippet = item.snippet && self.client.snippets;
        let text = if item.snippet && !snippet {
            snippet_to_text(&item.edit.text)
        } else {
            item.edit.text
        };
        let edit = TextEdit { range: self.range(item.edit.span), new_text: text };
        let doc = (!item.doc.is_empty()).then_some(Documentation::MarkupContent(MarkupContent {
            kind: MarkupKind::Markdown,
            value: item.doc,
        }));
        CompletionItem {
            label: item.label,
            kind: Some(kind),
            detail: (!item.detail.is_empty()).then_some(item.detail),
            documentation: doc,
            // Preserve the ranking. Editors otherwise sort by label.
            sort_text: Some(format!("{rank:05}")),
            insert_text_format: Some(if snippet {
                InsertTextFormat::SNIPPET
            } else {
                InsertTextFormat::PLAIN_TEXT
            }),
            text_edit: Some(CompletionTextEdit::Edit(edit)),
            ..CompletionItem::default()
        }
    }

    pub(super) fn symbol(&self, block: &Outline) -> DocumentSymbol {
        #[expect(deprecated, reason = "the field has no default and no constructor")]
        DocumentSymbol {
            name: symbol_name(block),
            detail: Some(block.kind.clone()),
            kind: symbol_kind(&block.kind),
            tags: None,
            deprecated: None,
            range: self.range(block.span),
            selection_range: self.range(block.name_span),
            children: (!block.children.is_empty())
                .then(|| block.children.iter().map(|inner| self.symbol(inner)).collect()),
        }
    }

    /// Appends a block's symbols as a flat list, for editors without hierarchical symbols.
    pub(super) fn flat_symbols(
        &self,
        block: &Outline,
        container: Option<&str>,
        out: &mut Vec<SymbolInformation>,
    ) {
        let Some(location) = self.location(block.span) else { return };
        #[expect(deprecated, reason = "the field has no default and no constructor")]
        out.push(SymbolInformation {
            name: symbol_name(block),
            kind: symbol_kind(&block.kind),
            tags: None,
            deprecated: None,
            location,
            container_name: container.map(str::to_owned),
        });
        for inner in &block.children {
            self.flat_symbols(inner, Some(&block.name), out);
        }
    }
}

/// Converts edits, keyed by canonical URI, to the form of workspace edit that the editor supports.
pub(super) fn workspace_edit(
    files: BTreeMap<Uri, Vec<TextEdit>>,
    client: Client,
    documents: &Documents,
) -> WorkspaceEdit {
    let client_uri = |key: &Uri| documents.client_uri(key.clone());
    if client.document_changes {
        let edits = files.into_iter().map(|(key, edits)| TextDocumentEdit {
            text_document: OptionalVersionedTextDocumentIdentifier {
                version: documents.get(&key).map(|document| document.version),
                uri: client_uri(&key),
            },
            edits: edits.into_iter().map(OneOf::Left).collect(),
        });
        let changes = Some(DocumentChanges::Edits(edits.collect()));
        return WorkspaceEdit { document_changes: changes, ..WorkspaceEdit::default() };
    }
    // The protocol's own type for this has a hash map.
    let changes = files.into_iter().map(|(key, edits)| (client_uri(&key), edits));
    WorkspaceEdit { changes: Some(changes.collect()), ..WorkspaceEdit::default() }
}

/// Falls back to the block's kind, because the protocol forbids empty names.
fn symbol_name(block: &Outline) -> String {
    if block.name.trim().is_empty() { block.kind.clone() } else { block.name.clone() }
}

fn symbol_kind(kind: &str) -> SymbolKind {
    match kind {
        "ruleset" => SymbolKind::NAMESPACE,
        "enum" => SymbolKind::ENUM,
        "trigger" => SymbolKind::STRUCT,
        "field" => SymbolKind::FIELD,
        "param" => SymbolKind::CONSTANT,
        "counter" => SymbolKind::NUMBER,
        "condition" => SymbolKind::BOOLEAN,
        "timer" | "emit" | "broadcast" => SymbolKind::EVENT,
        "loot_table" => SymbolKind::ARRAY,
        "entry" => SymbolKind::ENUM_MEMBER,
        "rule" => SymbolKind::FUNCTION,
        "test" => SymbolKind::METHOD,
        _ => SymbolKind::OBJECT,
    }
}

/// Converts a snippet to plain text: `${2:word}` becomes `word`, and `$1` is removed.
fn snippet_to_text(snippet: &str) -> String {
    let mut text = String::new();
    let mut rest = snippet;
    while let Some(at) = rest.find('$') {
        text.push_str(&rest[..at]);
        rest = &rest[at + 1..];
        match rest.strip_prefix('{').and_then(|inner| inner.split_once('}')) {
            Some((inside, after)) => {
                text.push_str(inside.split_once(':').map_or("", |(_, default)| default));
                rest = after;
            }
            None => rest = rest.trim_start_matches(|c: char| c.is_ascii_digit()),
        }
    }
    text.push_str(rest);
    text
}

#[cfg(test)]
mod tests {
    use super::snippet_to_text;

    #[test]
    fn snippets_become_plain_text() {
        assert_eq!(
            snippet_to_text("rule \"${1:name}\" {\n  on = $2\n}$0"),
            "rule \"name\" {\n  on = \n}"
        );
        assert_eq!(snippet_to_text("a $ b ${"), "a  b {");
    }
}
