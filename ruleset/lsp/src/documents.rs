//! The documents open in the editor. Their text takes precedence over the files on disk.
//!
//! Documents are keyed by [`uri::canonical`], so two spellings of a path are one document.
//! Responses use the editor's own spelling.

use std::collections::BTreeMap;

use cairn_ruleset::lang::ide::{Encoding, LineStarts};
use lsp_types::{TextDocumentContentChangeEvent, Uri};

use crate::uri;

/// Maximum number of open documents. Further ones are not tracked.
pub(super) const DOCUMENT_COUNT_MAX: usize = 1_024;
/// Maximum size of a tracked document. It exceeds the compiler's 1 MiB limit, so that the compiler can report
/// moderately oversized files.
pub(super) const DOCUMENT_BYTES_MAX: usize = 2 << 20;
/// Maximum total size of open documents. A document that would exceed it is not tracked.
pub(super) const TOTAL_BYTES_MAX: usize = 64 << 20;
/// Maximum number of changes per message. "Replace all" in a large file produces a few thousand.
pub(super) const CHANGE_COUNT_MAX: usize = 8_192;
/// Maximum number of bytes scanned to resolve the columns of one message: about a second of work. Only
/// thousands of changes in multi-kilobyte lines approach it.
pub(super) const SEARCHED_BYTES_MAX: usize = 256 << 20;

#[derive(Clone, Debug)]
pub(super) struct Document {
    /// The editor's version number.
    pub(super) version: i32,
    pub(super) text: String,
    /// The URI in the editor's spelling.
    pub(super) uri: Uri,
    starts: LineStarts,
}

/// The reason that a document is not, or no longer, tracked.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DocumentError {
    #[error("{uri} is not open")]
    NotOpen { uri: String },
    #[error("{uri}: a change to version {version} of a document that has version {known}")]
    Stale { uri: String, version: i32, known: i32 },
    #[error("{uri}: {actual_bytes} bytes, limit {DOCUMENT_BYTES_MAX}; split it")]
    TooLarge { uri: String, actual_bytes: usize },
    #[error("{uri}: {DOCUMENT_COUNT_MAX} documents are open; close some")]
    TooMany { uri: String },
    #[error(
        "{uri}: all open documents together have {actual_bytes} bytes, limit {TOTAL_BYTES_MAX}; \
         close some"
    )]
    TotalTooLarge { uri: String, actual_bytes: usize },
    #[error("{uri}: {actual_count} changes in one message, limit {CHANGE_COUNT_MAX}")]
    TooManyChanges { uri: String, actual_count: usize },
    #[error(
        "{uri}: applying the changes in this message would scan more than {SEARCHED_BYTES_MAX} \
         bytes; split the document's long lines"
    )]
    TooMuchWork { uri: String },
}

#[derive(Debug, Default)]
pub(super) struct Documents {
    open: BTreeMap<Uri, Document>,
    total_bytes: usize,
}

impl Documents {
    pub(super) fn get(&self, uri: &Uri) -> Option<&Document> {
        self.open.get(uri)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Uri, &Document)> {
        self.open.iter()
    }

    /// Returns the editor's spelling of a canonical URI, or the URI itself if the document is not open.
    pub(super) fn client_uri(&self, uri: Uri) -> Uri {
        self.open.get(&uri).map_or(uri, |document| document.uri.clone())
    }

    /// Starts tracking a document. `uri` is in the editor's spelling.
    pub(super) fn open(
        &mut self,
        uri: Uri,
        version: i32,
        text: String,
    ) -> Result<(), DocumentError> {
        let key = uri::canonical(&uri);
        self.close(&key);
        check_size(&uri, text.len())?;
        if self.open.len() >= DOCUMENT_COUNT_MAX {
            return Err(DocumentError::TooMany { uri: uri.to_string() });
        }
        let actual_bytes = self.total_bytes + text.len();
        if actual_bytes > TOTAL_BYTES_MAX {
            return Err(DocumentError::TotalTooLarge { uri: uri.to_string(), actual_bytes });
        }
        self.total_bytes = actual_bytes;
        let starts = LineStarts::new(&text);
        self.open.insert(key, Document { version, text, uri, starts });
        Ok(())
    }

    /// Stops tracking a document. Returns whether it was open.
    pub(super) fn close(&mut self, uri: &Uri) -> bool {
        let Some(removed) = self.open.remove(uri) else { return false };
        self.total_bytes -= removed.text.len();
        true
    }

    /// Applies changes in order. On error the document is dropped, because its text is out of sync with the
    /// editor and later ranges would be misapplied.
    pub(super) fn change(
        &mut self,
        uri: &Uri,
        version: i32,
        changes: Vec<TextDocumentContentChangeEvent>,
        encoding: Encoding,
    ) -> Result<(), DocumentError> {
        let Some(mut document) = self.open.remove(uri) else {
            return Err(DocumentError::NotOpen { uri: uri.to_string() });
        };
        self.total_bytes -= document.text.len();
        document.change(version, changes, encoding)?;
        let actual_bytes = self.total_bytes + document.text.len();
        if actual_bytes > TOTAL_BYTES_MAX {
            return Err(DocumentError::TotalTooLarge { uri: uri.to_string(), actual_bytes });
        }
        self.total_bytes = actual_bytes;
        self.open.insert(uri.clone(), document);
        Ok(())
    }
}

impl Document {
    fn change(
        &mut self,
        version: i32,
        changes: Vec<TextDocumentContentChangeEvent>,
        encoding: Encoding,
    ) -> Result<(), DocumentError> {
        let uri = || self.uri.to_string();
        if version <= self.version {
            return Err(DocumentError::Stale { uri: uri(), version, known: self.version });
        }
        if changes.len() > CHANGE_COUNT_MAX {
            return Err(DocumentError::TooManyChanges { uri: uri(), actual_count: changes.len() });
        }
        let mut searched_bytes = 0;
        for change in changes {
            match change.range {
                None => {
                    self.text = change.text;
                    self.starts = LineStarts::new(&self.text);
                }
                Some(range) => {
                    for line in [range.start.line, range.end.line] {
                        searched_bytes += self.starts.line_bytes(&self.text, line);
                    }
                    if searched_bytes > SEARCHED_BYTES_MAX {
                        return Err(DocumentError::TooMuchWork { uri: self.uri.to_string() });
                    }
                    let offset = |at: lsp_types::Position| {
                        let text = &self.text;
                        self.starts.offset(text, at.line, at.character, encoding) as usize
                    };
                    let (start, end) = (offset(range.start), offset(range.end));
                    let end = end.max(start);
                    self.text.replace_range(start..end, &change.text);
                    self.starts.replaced(&self.text, start, end, change.text.len());
                }
            }
            check_size(&self.uri, self.text.len())?;
        }
        self.version = version;
        Ok(())
    }
}

fn check_size(uri: &Uri, actual_bytes: usize) -> Result<(), DocumentError> {
    if actual_bytes > DOCUMENT_BYTES_MAX {
        return Err(DocumentError::TooLarge { uri: uri.to_string(), actual_bytes });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use lsp_types::{Position, Range};

    use super::*;

    fn uri(name: &str) -> Uri {
        format!("file:///{name}").parse().unwrap()
    }

    fn change(range: Option<[u32; 4]>, text: &str) -> TextDocumentContentChangeEvent {
        let range = range.map(|[a, b, c, d]| Range::new(Position::new(a, b), Position::new(c, d)));
        TextDocumentContentChangeEvent { range, range_length: None, text: text.to_owned() }
    }

    #[test]
    fn changes_apply_in_order_and_stale_versions_are_rejected() {
        let (mut documents, uri) = (Documents::default(), uri("a"));
        documents.open(uri.clone(), 1, "é𝄞x\nb".into()).unwrap();
        let edits = vec![change(Some([0, 3, 0, 4]), "yz"), change(Some([1, 0, 9, 9]), "")];
        documents.change(&uri, 2, edits, Encoding::Utf16).unwrap();
        assert_eq!(documents.get(&uri).unwrap().text, "é𝄞yz\n");
        let again = documents.change(&uri, 2, vec![change(None, "")], Encoding::Utf16);
        assert!(matches!(again, Err(DocumentError::Stale { version: 2, known: 2, .. })));
        // After a rejected change the document is out of sync and no longer tracked.
        assert!(documents.get(&uri).is_none());
        documents.open(uri.clone(), 6, "old".into()).unwrap();
        documents.change(&uri, 7, vec![change(None, "new")], Encoding::Utf16).unwrap();
        assert_eq!(documents.get(&uri).unwrap().text, "new");
        documents.close(&uri);
        let closed = documents.change(&uri, 8, Vec::new(), Encoding::Utf16);
        assert!(matches!(closed, Err(DocumentError::NotOpen { .. })));
        // An end before its start is an insertion.
        documents.open(uri.clone(), 1, "abc".into()).unwrap();
        documents.change(&uri, 2, vec![change(Some([0, 2, 0, 1]), "-")], Encoding::Utf8).unwrap();
        assert_eq!(documents.get(&uri).unwrap().text, "ab-c");
    }

    #[test]
    fn change_count_and_scan_cost_are_limited() {
        let (mut documents, uri) = (Documents::default(), uri("a"));
        let edits = |count: usize| vec![change(Some([0, 0, 0, 0]), "\n"); count];
        documents.open(uri.clone(), 1, String::new()).unwrap();
        documents.change(&uri, 2, edits(CHANGE_COUNT_MAX), Encoding::Utf16).unwrap();
        assert_eq!(documents.get(&uri).unwrap().text.len(), CHANGE_COUNT_MAX);
        let over = documents.change(&uri, 3, edits(CHANGE_COUNT_MAX + 1), Encoding::Utf16);
        assert!(
            matches!(over, Err(DocumentError::TooManyChanges { actual_count, .. }) if actual_count == CHANGE_COUNT_MAX + 1)
        );
        assert!(documents.get(&uri).is_none());
        // Each change scans its line twice and keeps the line's length.
        let line = 1 << 20;
        let edits = |count: usize| vec![change(Some([0, 0, 0, 1]), "y"); count];
        documents.open(uri.clone(), 1, "x".repeat(line)).unwrap();
        let max = SEARCHED_BYTES_MAX / (2 * line);
        documents.change(&uri, 2, edits(max), Encoding::Utf16).unwrap();
        let over = documents.change(&uri, 3, edits(max + 1), Encoding::Utf16);
        assert!(matches!(over, Err(DocumentError::TooMuchWork { .. })));
    }

    #[test]
    fn total_size_is_limited() {
        let mut documents = Documents::default();
        let full = TOTAL_BYTES_MAX / DOCUMENT_BYTES_MAX;
        let text = "x".repeat(DOCUMENT_BYTES_MAX);
        for index in 0..full {
            documents.open(uri(&index.to_string()), 1, text.clone()).unwrap();
        }
        let over = documents.open(uri("more"), 1, "x".into());
        assert!(
            matches!(over, Err(DocumentError::TotalTooLarge { actual_bytes, .. }) if actual_bytes == TOTAL_BYTES_MAX + 1)
        );
        documents.open(uri("more"), 1, String::new()).unwrap();
        let over = documents.change(&uri("more"), 2, vec![change(None, "x")], Encoding::Utf8);
        assert!(matches!(over, Err(DocumentError::TotalTooLarge { .. })));
        documents.change(&uri("0"), 2, vec![change(None, "")], Encoding::Utf8).unwrap();
        documents.open(uri("more"), 1, text.clone()).unwrap();
        assert!(documents.close(&uri("more")));
        documents.open(uri("more"), 1, text).unwrap();
    }

    #[test]
    fn equivalent_uris_name_one_document() {
        let mut documents = Documents::default();
        let (plain, encoded) = (uri("a+b"), uri("a%2Bb"));
        documents.open(plain.clone(), 1, "one".into()).unwrap();
        assert_eq!(documents.get(&encoded).unwrap().text, "one");
        assert_eq!(documents.client_uri(encoded.clone()), plain);
        documents.open(encoded.clone(), 1, "two".into()).unwrap();
        assert_eq!(documents.iter().count(), 1);
        assert_eq!(documents.client_uri(encoded.clone()), encoded);
    }

    #[test]
    fn document_count_and_size_limits_are_exact() {
        let mut documents = Documents::default();
        for index in 0..DOCUMENT_COUNT_MAX {
            documents.open(uri(&index.to_string()), 1, String::new()).unwrap();
        }
        let more = documents.open(uri("more"), 1, String::new());
        assert!(matches!(more, Err(DocumentError::TooMany { .. })));
        documents.open(uri("0"), 2, "x".repeat(DOCUMENT_BYTES_MAX)).unwrap();
        let grown =
            documents.change(&uri("0"), 3, vec![change(Some([0, 0, 0, 0]), "y")], Encoding::Utf8);
        assert!(
            matches!(grown, Err(DocumentError::TooLarge { actual_bytes, .. }) if actual_bytes == DOCUMENT_BYTES_MAX + 1)
        );
        assert!(documents.get(&uri("0")).is_none());
    }
}
