//! Handles requests about a position in a document.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use cairn_ruleset::lang::ide::Analysis;
use cairn_ruleset::lang::{self, FormatError, Span};
use lsp_server::ErrorCode;
use lsp_types::request::Request as _;
use lsp_types::{
    CodeAction, CodeActionKind, CodeLens, Command, DocumentHighlight, DocumentSymbolResponse,
    FoldingRange, FoldingRangeKind, Hover, HoverContents, MarkupContent, MarkupKind, Position,
    PrepareRenameResponse, SymbolInformation, TextDocumentPositionParams, TextEdit, Uri, request,
};
use serde::Serialize;
use serde_json::{Value, json};

use crate::client::Client;
use crate::convert::Convert;
use crate::pages::Pages;
use crate::root::Root;
use crate::server::{RpcError, Server, params, runs};
use crate::uri;

/// A file within an analyzed rule set.
pub(crate) struct FileContext {
    pub(crate) root: Root,
    pub(crate) analysis: Arc<Analysis>,
    pub(crate) file: u32,
}

impl Server {
    /// Locates a document in its primary rule set. Returns `None` for unsupported documents.
    pub(crate) fn locate(&mut self, uri: &Uri) -> Option<FileContext> {
        let uri = uri::canonical(uri);
        let root = self.rulesets.root(&uri, &self.documents)?;
        self.locate_in(root, &uri)
    }

    /// Locates a canonical URI in a rule set. Returns `None` if the rule set does not contain it.
    pub(crate) fn locate_in(&mut self, root: Root, uri: &Uri) -> Option<FileContext> {
        let analysis = self.rulesets.analysis(&root, &self.documents);
        let file = analysis.file(&root.name(uri)?)?;
        Some(FileContext { root, analysis, file })
    }

    /// Dispatches a request to its handler. The result is `null` for unsupported documents.
    pub(crate) fn dispatch(
        &mut self,
        client: Client,
        method: &str,
        value: Value,
    ) -> Result<Value, RpcError> {
        match method {
            request::HoverRequest::METHOD => self.with_position::<lsp_types::HoverParams>(
                client,
                value,
                |p| p.text_document_position_params,
                hover,
            ),
            request::Completion::METHOD => self.with_position::<lsp_types::CompletionParams>(
                client,
                value,
                |p| p.text_document_position,
                |query| {
                    to_json(
                        query
                            .convert
                            .analysis
                            .complete(query.file, query.offset)
                            .into_iter()
                            .enumerate()
                            .map(|(number, found)| query.convert.completion(number, found))
                            .collect::<Vec<_>>(),
                    )
                },
            ),
            request::GotoDefinition::METHOD => self.definition(client, value),
            request::References::METHOD => self.references(client, value),
            request::DocumentHighlightRequest::METHOD => self
                .with_position::<lsp_types::DocumentHighlightParams>(
                    client,
                    value,
                    |p| p.text_document_position_params,
                    |query| {
                        let found = query.convert.analysis.highlights(query.file, query.offset);
                        let mark = |span: Span| DocumentHighlight {
                            range: query.convert.range(span),
                            kind: None,
                        };
                        to_json(found.into_iter().map(mark).collect::<Vec<_>>())
                    },
                ),
            request::PrepareRenameRequest::METHOD => self
                .with_position::<TextDocumentPositionParams>(client, value, |p| p, prepare_rename),
            request::DocumentSymbolRequest::METHOD => {
                let p: lsp_types::DocumentSymbolParams = params(value)?;
                self.with_document(client, &p.text_document.uri, symbols)
            }
            request::FoldingRangeRequest::METHOD => {
                let p: lsp_types::FoldingRangeParams = params(value)?;
                self.with_document(client, &p.text_document.uri, folds)
            }
            request::Formatting::METHOD => {
                let p: lsp_types::DocumentFormattingParams = params(value)?;
                self.with_document(client, &p.text_document.uri, format)
            }
            request::CodeActionRequest::METHOD => {
                let p: lsp_types::CodeActionParams = params(value)?;
                let range = p.range;
                self.with_document(client, &p.text_document.uri, |query| actions(query, range))
            }
            request::CodeLensRequest::METHOD => {
                let p: lsp_types::CodeLensParams = params(value)?;
                self.with_document(client, &p.text_document.uri, lenses)
            }
            _ => Err(RpcError {
                code: ErrorCode::MethodNotFound,
                message: format!("`{method}` is not supported by this server"),
            }),
        }
    }

    /// Runs a handler for a whole document.
    fn with_document(
        &mut self,
        client: Client,
        uri: &Uri,
        handler: impl FnOnce(&Query<'_>) -> Result<Value, RpcError>,
    ) -> Result<Value, RpcError> {
        let Some(doc) = self.locate(uri) else { return Ok(Value::Null) };
        let convert = Convert::new(&doc.analysis, &doc.root, client, &self.documents);
        handler(&Query { convert, file: doc.file, offset: 0, pages: &self.pages })
    }

    /// Runs a handler for a position in a document.
    fn with_position<P: serde::de::DeserializeOwned>(
        &mut self,
        client: Client,
        value: Value,
        position: impl FnOnce(P) -> TextDocumentPositionParams,
        handler: impl FnOnce(&Query<'_>) -> Result<Value, RpcError>,
    ) -> Result<Value, RpcError> {
        let position = position(params(value)?);
        let at: Position = position.position;
        self.with_document(client, &position.text_document.uri, |query| {
            let offset = query.convert.offset(query.file, at);
            let Convert { analysis, root, documents, .. } = query.convert;
            let convert = Convert::new(analysis, root, client, documents);
            handler(&Query { convert, offset, ..*query })
        })
    }
}

/// The input of a request handler.
struct Query<'a> {
    convert: Convert<'a>,
    file: u32,
    /// Byte offset of the requested position, or 0 for whole-document requests.
    offset: u32,
    pages: &'a RefCell<Pages>,
}

pub(crate) fn to_json(value: impl Serialize) -> Result<Value, RpcError> {
    serde_json::to_value(value)
        .map_err(|error| RpcError { code: ErrorCode::InternalError, message: error.to_string() })
}

/// Returns a `RequestFailed` error whose message is meant for the user.
pub(crate) fn request_failed(error: impl ToString) -> RpcError {
    RpcError { code: ErrorCode::RequestFailed, message: error.to_string() }
}

fn hover(query: &Query<'_>) -> Result<Value, RpcError> {
    // A system clock before 1970 is treated as the Unix epoch.
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = i64::try_from(now.as_millis()).unwrap_or(i64::MAX);
    let Some(found) = query.convert.analysis.hover(query.file, query.offset, now_ms) else {
        return Ok(Value::Null);
    };
    let kind =
        if query.convert.client.markdown { MarkupKind::Markdown } else { MarkupKind::PlainText };
    let contents = HoverContents::Markup(MarkupContent { kind, value: found.text });
    to_json(Hover { contents, range: Some(query.convert.range(found.span)) })
}

fn prepare_rename(query: &Query<'_>) -> Result<Value, RpcError> {
    let found = query.convert.analysis.prepare_rename(query.file, query.offset);
    let (span, placeholder) = found.map_err(request_failed)?;
    let range = query.convert.range(span);
    to_json(PrepareRenameResponse::RangeWithPlaceholder { range, placeholder })
}

fn symbols(query: &Query<'_>) -> Result<Value, RpcError> {
    let outline = query.convert.analysis.outline(query.file);
    if query.convert.client.nested_symbols {
        let nested = outline.iter().map(|block| query.convert.symbol(block)).collect();
        return to_json(DocumentSymbolResponse::Nested(nested));
    }
    let mut flat: Vec<SymbolInformation> = Vec::new();
    for block in &outline {
        query.convert.flat_symbols(block, None, &mut flat);
    }
    to_json(DocumentSymbolResponse::Flat(flat))
}

fn folds(query: &Query<'_>) -> Result<Value, RpcError> {
    let folds = query.convert.analysis.folds(query.file).into_iter().map(|fold| {
        let range = query.convert.range(fold.span);
        let last = if fold.comment { range.end.line } else { range.end.line.saturating_sub(1) };
        FoldingRange {
            start_line: range.start.line,
            // The closing brace stays visible.
            end_line: last.max(range.start.line),
            kind: fold.comment.then_some(FoldingRangeKind::Comment),
            ..FoldingRange::default()
        }
    });
    to_json(folds.collect::<Vec<_>>())
}

fn actions(query: &Query<'_>, range: lsp_types::Range) -> Result<Value, RpcError> {
    let convert = &query.convert;
    let (start, end) =
        (convert.offset(query.file, range.start), convert.offset(query.file, range.end));
    let touches =
        |span: Span| span.file == query.file && span.start <= end.max(start) && start <= span.end;
    let found = convert.analysis.diagnostics().iter().filter(|found| touches(found.span));
    let actions = found.filter_map(|found| {
        let edit = found.fix.as_ref()?;
        Some(CodeAction {
            title: format!("Replace with `{}`", edit.text),
            kind: Some(CodeActionKind::QUICKFIX),
            diagnostics: Some(vec![convert.diagnostic(found, &mut query.pages.borrow_mut())]),
            edit: Some(convert.workspace_edit(std::slice::from_ref(edit))),
            is_preferred: Some(true),
            ..CodeAction::default()
        })
    });
    to_json(actions.collect::<Vec<_>>())
}

/// Formats a document with a single minimal edit. A file with syntax errors is silently left unchanged,
/// because its errors are already shown and editors format on every save.
fn format(query: &Query<'_>) -> Result<Value, RpcError> {
    let text = query.convert.analysis.text(query.file);
    let formatted = match lang::format(text) {
        Ok(formatted) => formatted,
        Err(FormatError::Syntax(_)) => return Ok(Value::Null),
        Err(error) => return Err(request_failed(error)),
    };
    let (start, end, replacement) = difference(text, &formatted);
    if start == end && replacement.is_empty() {
        return to_json(Vec::<TextEdit>::new());
    }
    let span = Span { file: query.file, start: start as u32, end: end as u32 };
    to_json(vec![TextEdit { range: query.convert.range(span), new_text: replacement.to_owned() }])
}

/// Returns the start and end of the differing range in `old`, and its replacement from `new`.
fn difference<'n>(old: &str, new: &'n str) -> (usize, usize, &'n str) {
    let same = |(a, b): &(char, char)| a == b;
    let before: usize =
        old.chars().zip(new.chars()).take_while(same).map(|(c, _)| c.len_utf8()).sum();
    let (old_rest, new_rest) = (&old[before..], &new[before..]);
    let backwards = old_rest.chars().rev().zip(new_rest.chars().rev());
    let after: usize = backwards.take_while(same).map(|(c, _)| c.len_utf8()).sum();
    (before, old.len() - after, &new_rest[..new_rest.len() - after])
}

fn lenses(query: &Query<'_>) -> Result<Value, RpcError> {
    let Some(uri) = query.convert.uri(query.file) else { return Ok(Value::Null) };
    let tests = query.convert.analysis.outline(query.file).into_iter();
    let lenses = tests.filter(|block| block.kind == "test").map(|block| CodeLens {
        range: query.convert.range(block.name_span),
        command: Some(Command {
            title: "▶ Run test".to_owned(),
            command: runs::COMMAND.to_owned(),
            arguments: Some(vec![json!({ "uri": uri, "test": block.name })]),
        }),
        data: None,
    });
    to_json(lenses.collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::difference;

    #[test]
    fn difference_is_minimal_and_on_char_boundaries() {
        for (old, new, expected) in [
            ("a = 1\n", "a = 1\n", (6, 6, "")),
            ("a  = 1", "a = 1", (2, 3, "")),
            ("aa", "aaa", (2, 2, "a")),
            ("xéy", "xèy", (1, 3, "è")),
            ("", "ab", (0, 0, "ab")),
            ("ab", "", (0, 2, "")),
        ] {
            let (start, end, replacement) = difference(old, new);
            assert_eq!((start, end, replacement), expected, "{old} {new}");
            assert_eq!([&old[..start], replacement, &old[end..]].concat(), new);
        }
    }
}
