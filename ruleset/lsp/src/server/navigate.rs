//! Go to definition and find references, across rule sets.
//!
//! A name that is declared in a shared file is the same name in all rule sets that import the file;
//! one that a shared file only uses is declared by each of them.

use std::collections::{BTreeMap, BTreeSet};

use cairn_ruleset::lang::Span;
use lsp_types::{
    GotoDefinitionParams, Location, Position, ReferenceParams, TextDocumentPositionParams, Uri,
};
use serde_json::Value;

use crate::client::Client;
use crate::convert::Convert;
use crate::server::requests::{FileContext, to_json};
use crate::server::{RpcError, Server, params};
use crate::uri;

/// Sorted locations, deduplicated across the rule sets that share a file.
#[derive(Default)]
struct Locations(BTreeMap<(Uri, Position, Position), Location>);

impl Locations {
    fn add(&mut self, convert: &Convert<'_>, spans: &[Span]) {
        for span in spans {
            if let (Some(key), Some(at)) = (convert.key(span.file), convert.location(*span)) {
                self.0.entry((key, at.range.start, at.range.end)).or_insert(at);
            }
        }
    }

    fn into_json(self) -> Result<Value, RpcError> {
        to_json(self.0.into_values().collect::<Vec<_>>())
    }
}

impl Server {
    /// Returns the declarations of the symbol at a position, or `null` for unsupported documents.
    pub(super) fn definition(&mut self, client: Client, value: Value) -> Result<Value, RpcError> {
        let request: GotoDefinitionParams = params(value)?;
        let all = self.locate_all(client, &request.text_document_position_params);
        if all.is_empty() {
            return Ok(Value::Null);
        }
        let mut locations = Locations::default();
        for (doc, offset) in &all {
            let convert = Convert::new(&doc.analysis, &doc.root, client, &self.documents);
            locations.add(&convert, &doc.analysis.definition(doc.file, *offset));
        }
        locations.into_json()
    }

    /// Returns all uses of the symbol at a position, and its declarations if requested. The result is `null`
    /// for unsupported documents.
    pub(super) fn references(&mut self, client: Client, value: Value) -> Result<Value, RpcError> {
        let request: ReferenceParams = params(value)?;
        let declared = request.context.include_declaration;
        let all = self.locate_all(client, &request.text_document_position);
        if all.is_empty() {
            return Ok(Value::Null);
        }
        let mut locations = Locations::default();
        let mut declarations: BTreeSet<(Uri, u32)> = BTreeSet::new();
        for (doc, offset) in &all {
            let convert = Convert::new(&doc.analysis, &doc.root, client, &self.documents);
            locations.add(&convert, &doc.analysis.references(doc.file, *offset, declared));
            let spans = doc.analysis.definition(doc.file, *offset);
            let at = |span: Span| Some((convert.key(span.file)?, span.start));
            declarations.extend(spans.into_iter().filter_map(at));
        }
        // Other rule sets may import the declaring file without containing this document.
        for (key, offset) in declarations {
            for root in self.rulesets.roots(&key, &self.documents) {
                let Some(doc) = self.locate_in(root, &key) else { continue };
                let convert = Convert::new(&doc.analysis, &doc.root, client, &self.documents);
                locations.add(&convert, &doc.analysis.references(doc.file, offset, declared));
            }
        }
        locations.into_json()
    }

    /// Resolves a position in every rule set that contains its document.
    fn locate_all(
        &mut self,
        client: Client,
        at: &TextDocumentPositionParams,
    ) -> Vec<(FileContext, u32)> {
        let key = uri::canonical(&at.text_document.uri);
        let mut all = Vec::new();
        for root in self.rulesets.roots(&key, &self.documents) {
            let Some(doc) = self.locate_in(root, &key) else { continue };
            let convert = Convert::new(&doc.analysis, &doc.root, client, &self.documents);
            let offset = convert.offset(doc.file, at.position);
            all.push((doc, offset));
        }
        all
    }
}
