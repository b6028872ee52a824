//! The capabilities that the editor reported at initialization.

use std::path::PathBuf;

use cairn_ruleset::lang::ide::Encoding;
use lsp_types::{
    ClientCapabilities, DiagnosticTag, InitializeParams, MarkupKind, PositionEncodingKind,
    WorkspaceFolder,
};
use serde_json::Value;

use crate::uri;

/// The editor capabilities that affect responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Client {
    pub(super) encoding: Encoding,
    pub(super) markdown: bool,
    pub(super) snippets: bool,
    pub(super) nested_symbols: bool,
    pub(super) document_changes: bool,
    pub(super) change_annotations: bool,
    pub(super) watches_files: bool,
    pub(super) code_description: bool,
    pub(super) related_information: bool,
    pub(super) unnecessary: bool,
    pub(super) deprecated: bool,
    pub(super) progress: bool,
}

impl Client {
    /// Extracts the capabilities. Absent ones count as unsupported.
    pub(super) fn of(capabilities: &ClientCapabilities) -> Client {
        let general = capabilities.general.as_ref();
        let offered = general.and_then(|general| general.position_encodings.as_ref());
        let offers = |kind| offered.is_some_and(|offered| offered.contains(&kind));
        let encoding = if offers(PositionEncodingKind::UTF8) {
            Encoding::Utf8
        } else if offers(PositionEncodingKind::UTF32) && !offers(PositionEncodingKind::UTF16) {
            Encoding::Utf32
        } else {
            Encoding::Utf16
        };
        let document = capabilities.text_document.as_ref();
        let workspace = capabilities.workspace.as_ref();
        let published = document.and_then(|document| document.publish_diagnostics.as_ref());
        let tags = published.and_then(|published| published.tag_support.as_ref());
        let tag = |tag| tags.is_some_and(|tags| tags.value_set.contains(&tag));
        let flag = |value: Option<bool>| value.unwrap_or(false);
        Client {
            encoding,
            markdown: document
                .and_then(|document| document.hover.as_ref()?.content_format.as_ref())
                .is_some_and(|formats| formats.contains(&MarkupKind::Markdown)),
            snippets: flag(document.and_then(|document| {
                document.completion.as_ref()?.completion_item.as_ref()?.snippet_support
            })),
            nested_symbols: flag(document.and_then(|document| {
                document.document_symbol.as_ref()?.hierarchical_document_symbol_support
            })),
            document_changes: flag(
                workspace.and_then(|all| all.workspace_edit.as_ref()?.document_changes),
            ),
            change_annotations: workspace.is_some_and(|all| {
                let edit = all.workspace_edit.as_ref();
                edit.is_some_and(|edit| edit.change_annotation_support.is_some())
            }),
            watches_files: flag(workspace.and_then(|workspace| {
                workspace.did_change_watched_files.as_ref()?.dynamic_registration
            })),
            code_description: flag(
                published.and_then(|published| published.code_description_support),
            ),
            related_information: flag(
                published.and_then(|published| published.related_information),
            ),
            unnecessary: tag(DiagnosticTag::UNNECESSARY),
            deprecated: tag(DiagnosticTag::DEPRECATED),
            progress: flag(
                capabilities.window.as_ref().and_then(|window| window.work_done_progress),
            ),
        }
    }

    /// Returns the position encoding that the server advertises.
    pub(super) fn encoding_kind(self) -> PositionEncodingKind {
        match self.encoding {
            Encoding::Utf8 => PositionEncodingKind::UTF8,
            Encoding::Utf16 => PositionEncodingKind::UTF16,
            Encoding::Utf32 => PositionEncodingKind::UTF32,
        }
    }
}

/// Maximum number of workspace folders. Further ones are ignored.
const FOLDER_COUNT_MAX: usize = 256;

/// The folders that the editor has open.
pub(super) fn folders(params: &InitializeParams) -> Vec<PathBuf> {
    let listed = params.workspace_folders.as_deref().unwrap_or(&[]);
    let mut found = paths(listed);
    if found.is_empty() {
        #[expect(deprecated, reason = "editors from before workspace folders")]
        let old = params.root_uri.as_ref().and_then(uri::path);
        found.extend(old);
    }
    found
}

pub(super) fn paths(folders: &[WorkspaceFolder]) -> Vec<PathBuf> {
    folders.iter().filter_map(|folder| uri::path(&folder.uri)).take(FOLDER_COUNT_MAX).collect()
}

/// Returns the rule set folders in the setting `{"rules": ["path", …]}`. Relative paths start at the first
/// workspace folder.
pub(super) fn configured_roots(options: Option<&Value>, folders: &[PathBuf]) -> Vec<PathBuf> {
    let listed = options.and_then(|options| options.get("rules")).and_then(Value::as_array);
    let listed = listed.map_or(&[][..], Vec::as_slice).iter().filter_map(Value::as_str);
    let base = folders.first().cloned().unwrap_or_default();
    listed.take(FOLDER_COUNT_MAX).map(|path| base.join(path)).collect()
}
