//! Renames a symbol in all rule sets that share a file with the first one.
//!
//! Each rule set's index supplies its occurrences. An occurrence in a shared file belongs to every
//! rule set that imports the file, and leads to further occurrences there. Every rule set must
//! accept all edits of its files, or nothing is renamed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cairn_ruleset::lang::ide::Analysis;
use cairn_ruleset::lang::{Edit, Span};
use lsp_server::{Message, Notification};
use lsp_types::notification::Notification as _;
use lsp_types::{
    AnnotatedTextEdit, ChangeAnnotation, DocumentChanges, MessageType, OneOf, RenameParams,
    ShowMessageParams, TextEdit, Uri, WorkspaceEdit, notification,
};
use serde_json::Value;

use crate::client::Client;
use crate::convert::{Convert, workspace_edit};
use crate::root::Root;
use crate::server::requests::{request_failed, to_json};
use crate::server::{RpcError, Server, params};
use crate::uri;

/// The warning for a rename that changes random draws.
const RESEED_WARNING: &str = "chance, pick, loot, bucket, jitter, shares and arms are seeded by the name, \
                              so their results change once this is published";
const ANNOTATION: &str = "redraws";

/// A symbol's occurrences in all rule sets.
#[derive(Default)]
struct Occurrences {
    sets: BTreeMap<Root, Arc<Analysis>>,
    /// Byte ranges by canonical URI.
    files: BTreeMap<Uri, BTreeSet<(u32, u32)>>,
}

impl Server {
    /// Returns the edits of a rename, or `null` for unsupported documents. Warns the user first if the rename
    /// would change random draws.
    pub(super) fn rename(
        &mut self,
        client: Client,
        value: Value,
        send: &mut Vec<Message>,
    ) -> Result<Value, RpcError> {
        let RenameParams { text_document_position: at, new_name, .. } = params(value)?;
        let Some(doc) = self.locate(&at.text_document.uri) else { return Ok(Value::Null) };
        let convert = Convert::new(&doc.analysis, &doc.root, client, &self.documents);
        let offset = convert.offset(doc.file, at.position);
        let (_, old) = doc.analysis.prepare_rename(doc.file, offset).map_err(request_failed)?;
        let occurrences =
            self.occurrences(&doc.root, uri::canonical(&at.text_document.uri), offset);
        for (root, analysis) in &occurrences.sets {
            let edits = occurrences.edits(root, analysis, &new_name);
            analysis.admits(&old, &new_name, &edits).map_err(|error| match root.folder() {
                Some(folder) if *root != doc.root => {
                    request_failed(format!("{}: {error}", folder.display()))
                }
                _ => request_failed(error),
            })?;
        }
        if old == new_name {
            return to_json(workspace_edit(BTreeMap::new(), client, &self.documents));
        }
        let edits = occurrences.edits(&doc.root, &doc.analysis, &new_name);
        let redraws = doc.analysis.redraws(doc.file, offset, &edits);
        let mut files: BTreeMap<Uri, Vec<TextEdit>> = BTreeMap::new();
        for (root, analysis) in &occurrences.sets {
            let convert = Convert::new(analysis, root, client, &self.documents);
            let mut added: BTreeMap<Uri, Vec<TextEdit>> = BTreeMap::new();
            for edit in occurrences.edits(root, analysis, &new_name) {
                let Some(key) = convert.key(edit.span.file) else { continue };
                // A shared file is edited once.
                if !files.contains_key(&key) {
                    let range = convert.range(edit.span);
                    added.entry(key).or_default().push(TextEdit { range, new_text: edit.text });
                }
            }
            files.extend(added);
        }
        let mut edit = workspace_edit(files, client, &self.documents);
        if redraws && !annotate(&mut edit, client) {
            let message = format!("cairn: `{old}` is now `{new_name}`: {RESEED_WARNING}");
            let warning = ShowMessageParams { typ: MessageType::WARNING, message };
            send.push(
                Notification::new(notification::ShowMessage::METHOD.to_owned(), warning).into(),
            );
        }
        to_json(edit)
    }

    /// Collects the occurrences of the symbol at a position across all rule sets. Terminates because each
    /// step visits a new occurrence.
    fn occurrences(&mut self, root: &Root, key: Uri, offset: u32) -> Occurrences {
        let mut occurrences = Occurrences::default();
        let mut visited: BTreeSet<(Root, Uri, u32)> = BTreeSet::new();
        let mut pending = vec![(root.clone(), key, offset)];
        while let Some((root, key, offset)) = pending.pop() {
            if visited.contains(&(root.clone(), key.clone(), offset)) {
                continue;
            }
            let analysis = self.rulesets.analysis(&root, &self.documents);
            occurrences.sets.insert(root.clone(), analysis.clone());
            let name = root.name(&key);
            let Some(file) = name.and_then(|name| analysis.file(&name)) else { continue };
            for span in analysis.renamed(file, offset) {
                let source = analysis.sources().get(span.file as usize);
                let Some(at) = source.and_then(|source| root.uri(&source.name)) else {
                    continue;
                };
                visited.insert((root.clone(), at.clone(), span.start));
                let ranges = occurrences.files.entry(at.clone()).or_default();
                if ranges.insert((span.start, span.end)) {
                    for other in self.rulesets.roots(&at, &self.documents) {
                        if other != root {
                            pending.push((other, at.clone(), span.start));
                        }
                    }
                }
            }
        }
        occurrences
    }
}

/// Marks the edits as needing confirmation. Returns false if the editor does not support that.
fn annotate(edit: &mut WorkspaceEdit, client: Client) -> bool {
    let Some(DocumentChanges::Edits(files)) = &mut edit.document_changes else { return false };
    if !client.change_annotations {
        return false;
    }
    for edit in files.iter_mut().flat_map(|file| &mut file.edits) {
        if let OneOf::Left(text_edit) = edit {
            let text_edit = text_edit.clone();
            *edit = OneOf::Right(AnnotatedTextEdit { text_edit, annotation_id: ANNOTATION.into() });
        }
    }
    let annotation = ChangeAnnotation {
        label: "Renaming changes random draws".to_owned(),
        needs_confirmation: Some(true),
        description: Some(RESEED_WARNING.to_owned()),
    };
    edit.change_annotations = Some([(ANNOTATION.to_owned(), annotation)].into_iter().collect());
    true
}

impl Occurrences {
    /// The edits of the files of one rule set, in order.
    fn edits(&self, root: &Root, analysis: &Analysis, name: &str) -> Vec<Edit> {
        let mut edits = Vec::new();
        for (key, ranges) in &self.files {
            let file = root.name(key).and_then(|name| analysis.file(&name));
            let Some(file) = file else { continue };
            edits.extend(ranges.iter().map(|(start, end)| Edit {
                span: Span { file, start: *start, end: *end },
                text: name.to_owned(),
            }));
        }
        edits.sort_by_key(|edit| edit.span);
        edits
    }
}
