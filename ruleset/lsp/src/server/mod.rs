//! One editor session: its state, and how each message changes it.

mod navigate;
mod rename;
mod requests;
pub(crate) mod runs;

use std::cell::RefCell;
use std::collections::BTreeMap;

use lsp_server::{ErrorCode, Message, Notification, Request, RequestId, Response};
use lsp_types::notification::Notification as _;
use lsp_types::request::Request as _;
use lsp_types::{
    CodeActionKind, CodeActionOptions, CodeActionProviderCapability, CodeLensOptions,
    CompletionOptions, DidChangeWatchedFilesRegistrationOptions, ExecuteCommandOptions,
    FileSystemWatcher, FoldingRangeProviderCapability, GlobPattern, HoverProviderCapability,
    InitializeParams, InitializeResult, MessageType, OneOf, PublishDiagnosticsParams, Registration,
    RegistrationParams, RenameOptions, SaveOptions, ServerCapabilities, ServerInfo,
    ShowMessageParams, TextDocumentSyncCapability, TextDocumentSyncKind, TextDocumentSyncOptions,
    TextDocumentSyncSaveOptions, Uri, WorkDoneProgressOptions, WorkspaceFoldersServerCapabilities,
    WorkspaceServerCapabilities, notification, request,
};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::client::{self, Client};
use crate::convert::Convert;
use crate::documents::{DocumentError, Documents};
use crate::failures::Failures;
use crate::job::Job;
use crate::pages::Pages;
use crate::root::{self, Root};
use crate::rulesets::Rulesets;
use crate::uri;
use runs::Runs;

/// The effects of handling one event.
#[derive(Default)]
pub(crate) struct Effects {
    /// Messages to send to the editor, in order.
    pub(crate) send: Vec<Message>,
    /// Some text changed: diagnostics are due soon.
    pub(crate) changed: bool,
    /// The next job for the worker, which is idle.
    pub(crate) start: Option<Job>,
    /// Whether to cancel the worker's current job.
    pub(crate) stop: bool,
    /// The session is over.
    pub(crate) exit: bool,
}

/// The state of one session.
#[derive(Default)]
pub(crate) struct Server {
    pub(crate) client: Option<Client>,
    pub(crate) documents: Documents,
    pub(crate) rulesets: Rulesets,
    pub(crate) runs: Runs,
    pub(crate) failures: Failures,
    pub(crate) pages: RefCell<Pages>,
    /// The diagnostics last published for each file, to avoid resending them. Keyed by file, because a file
    /// may belong to several rule sets and the editor is unaware of them.
    published: BTreeMap<Uri, Published>,
    /// Folder read errors that have already been shown.
    warned: BTreeMap<Root, String>,
    shut_down: bool,
}

/// The diagnostics published for one file.
#[derive(PartialEq)]
struct Published {
    /// The URI in the editor's spelling.
    uri: Uri,
    version: Option<i32>,
    diagnostics: Vec<lsp_types::Diagnostic>,
}

pub(crate) struct RpcError {
    pub(crate) code: ErrorCode,
    pub(crate) message: String,
}

impl RpcError {
    pub(crate) fn invalid(message: impl Into<String>) -> RpcError {
        RpcError { code: ErrorCode::InvalidParams, message: message.into() }
    }
}

pub(crate) fn params<T: DeserializeOwned>(value: Value) -> Result<T, RpcError> {
    serde_json::from_value(value).map_err(|error| RpcError::invalid(error.to_string()))
}

/// Returns the id of the request that a `$/cancelRequest` notification cancels.
pub(crate) fn cancelled_request(message: &Notification) -> Option<RequestId> {
    if message.method != notification::Cancel::METHOD {
        return None;
    }
    serde_json::from_value(message.params.get("id")?.clone()).ok()
}

pub(crate) fn error_response(
    id: RequestId,
    code: ErrorCode,
    message: impl Into<String>,
) -> Message {
    Response::new_err(id, code as i32, message.into()).into()
}

pub(crate) fn notify<N: notification::Notification>(params: impl Serialize) -> Message {
    Notification::new(N::METHOD.to_owned(), params).into()
}

impl Server {
    pub(crate) fn is_shut_down(&self) -> bool {
        self.shut_down
    }

    /// Handles one message from the editor.
    pub(crate) fn handle(&mut self, message: Message) -> Effects {
        match message {
            Message::Request(request) => self.request(request),
            Message::Notification(message) => self.notification(message),
            // Responses to the server's own requests need no handling.
            Message::Response(_) => Effects::default(),
        }
    }

    fn request(&mut self, request: Request) -> Effects {
        let Request { id, method, params } = request;
        let mut fx = Effects::default();
        let result = if self.shut_down {
            Err(RpcError { code: ErrorCode::InvalidRequest, message: "shut down already".into() })
        } else if method == request::Initialize::METHOD {
            self.initialize(params)
        } else if let Some(client) = self.client {
            match method.as_str() {
                request::Shutdown::METHOD => {
                    self.shut_down = true;
                    self.cancel_all(&mut fx);
                    Ok(Value::Null)
                }
                request::ExecuteCommand::METHOD => return self.command(client, id, params),
                request::Rename::METHOD => self.rename(client, params, &mut fx.send),
                _ => self.dispatch(client, &method, params),
            }
        } else {
            let message = "expected `initialize` first".to_owned();
            Err(RpcError { code: ErrorCode::ServerNotInitialized, message })
        };
        fx.send.push(match result {
            Ok(value) => Response { id, response_result: Ok(value) }.into(),
            Err(error) => error_response(id, error.code, error.message),
        });
        fx
    }

    fn initialize(&mut self, value: Value) -> Result<Value, RpcError> {
        if self.client.is_some() {
            let message = "`initialize` was already sent".to_owned();
            return Err(RpcError { code: ErrorCode::InvalidRequest, message });
        }
        let params: InitializeParams = params(value)?;
        let client = Client::of(&params.capabilities);
        self.rulesets.folders = client::folders(&params);
        self.rulesets.configured = client::configured_roots(
            params.initialization_options.as_ref(),
            &self.rulesets.folders,
        );
        self.client = Some(client);
        let result = InitializeResult {
            capabilities: capabilities(client),
            server_info: Some(ServerInfo {
                name: "cairn".to_owned(),
                version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            }),
        };
        serde_json::to_value(result).map_err(|error| RpcError::invalid(error.to_string()))
    }

    fn notification(&mut self, message: Notification) -> Effects {
        let mut fx = Effects::default();
        if message.method == notification::Exit::METHOD {
            fx.exit = true;
            return fx;
        }
        let Some(client) = self.client.filter(|_| !self.shut_down) else { return fx };
        if let Some(id) = cancelled_request(&message) {
            return self.cancel(&id);
        }
        let result = match message.method.as_str() {
            notification::Initialized::METHOD => {
                fx.send.extend(watch_files(client));
                Ok(false)
            }
            notification::DidOpenTextDocument::METHOD => self.open(message.params),
            notification::DidChangeTextDocument::METHOD => self.change(client, message.params),
            notification::DidCloseTextDocument::METHOD => self.close(message.params),
            notification::DidSaveTextDocument::METHOD
            | notification::DidChangeWatchedFiles::METHOD => {
                self.rulesets.invalidate();
                Ok(true)
            }
            notification::DidChangeWorkspaceFolders::METHOD => self.change_folders(message.params),
            notification::WorkDoneProgressCancel::METHOD => {
                match params::<lsp_types::WorkDoneProgressCancelParams>(message.params) {
                    Ok(params) => return self.cancel_progress(&params.token),
                    Err(error) => Err(error),
                }
            }
            // The protocol allows ignoring unknown notifications.
            _ => Ok(false),
        };
        match result {
            Ok(changed) => fx.changed = changed,
            Err(error) => {
                // The error may have dropped a document, which changes the diagnostics.
                fx.changed = true;
                fx.send.push(notify::<notification::ShowMessage>(ShowMessageParams {
                    typ: MessageType::WARNING,
                    message: format!("cairn: {}: {}", message.method, error.message),
                }));
            }
        }
        fx
    }

    fn open(&mut self, value: Value) -> Result<bool, RpcError> {
        let params: lsp_types::DidOpenTextDocumentParams = params(value)?;
        let document = params.text_document;
        let is_untitled = !document.uri.as_str().starts_with("file:");
        if !root::is_supported(&document.uri) || (is_untitled && document.language_id != "cairn") {
            return Ok(false);
        }
        self.documents
            .open(document.uri, document.version, document.text)
            .map_err(document_error)?;
        self.rulesets.invalidate();
        Ok(true)
    }

    fn change(&mut self, client: Client, value: Value) -> Result<bool, RpcError> {
        let target = value.pointer("/textDocument/uri").and_then(Value::as_str);
        let target = target.and_then(|uri| uri.parse().ok()).map(|uri: Uri| uri::canonical(&uri));
        let params: lsp_types::DidChangeTextDocumentParams = match params(value) {
            Ok(params) => params,
            // The change cannot be applied, so the tracked text is now out of sync.
            Err(error) => match target.filter(|uri| self.documents.close(uri)) {
                Some(uri) => {
                    return Err(self.on_desync(format!("{}: {}", uri.as_str(), error.message)));
                }
                None => return Err(error),
            },
        };
        let document = params.text_document;
        if !root::is_supported(&document.uri) {
            return Ok(false);
        }
        let (uri, changes) = (uri::canonical(&document.uri), params.content_changes);
        match self.documents.change(&uri, document.version, changes, client.encoding) {
            Ok(()) => {
                self.rulesets.invalidate_document(&uri);
                Ok(true)
            }
            // The document is not tracked. Any warning was shown when it was dropped.
            Err(DocumentError::NotOpen { .. }) => Ok(false),
            Err(reason) => Err(self.on_desync(reason.to_string())),
        }
    }

    /// Invalidates the caches after an out-of-sync document was dropped, and returns the warning to show.
    fn on_desync(&mut self, reason: String) -> RpcError {
        self.rulesets.invalidate();
        RpcError::invalid(format!(
            "{reason}. The file on disk is used until you close the document and open it again"
        ))
    }

    fn close(&mut self, value: Value) -> Result<bool, RpcError> {
        let params: lsp_types::DidCloseTextDocumentParams = params(value)?;
        self.documents.close(&uri::canonical(&params.text_document.uri));
        self.rulesets.invalidate();
        Ok(true)
    }

    fn change_folders(&mut self, value: Value) -> Result<bool, RpcError> {
        let params: lsp_types::DidChangeWorkspaceFoldersParams = params(value)?;
        let removed = client::paths(&params.event.removed);
        let folders = &mut self.rulesets.folders;
        folders.retain(|folder| !removed.contains(folder));
        folders.extend(client::paths(&params.event.added));
        self.rulesets.invalidate();
        Ok(true)
    }

    /// Publishes the changed diagnostics of every rule set with an open document. Each file gets the union of
    /// the diagnostics of all its rule sets.
    pub(crate) fn publish(&mut self) -> Effects {
        let mut fx = Effects::default();
        let Some(client) = self.client else { return fx };
        let roots = self.rulesets.resolve(&self.documents);
        for removed in self.rulesets.prune(&roots) {
            self.warned.remove(&removed);
        }
        self.failures.retain(&roots);
        self.runs.retain(&roots);
        let mut files: BTreeMap<Uri, Vec<lsp_types::Diagnostic>> = BTreeMap::new();
        for root in &roots {
            let analysis = self.rulesets.analysis(root, &self.documents);
            self.warn(root, &mut fx);
            let convert = Convert::new(&analysis, root, client, &self.documents);
            for key in (0..analysis.sources().len() as u32).filter_map(|file| convert.key(file)) {
                files.entry(key).or_default();
            }
            let pages = &mut self.pages.borrow_mut();
            let checked = analysis.diagnostics().iter().filter_map(|found| {
                Some((convert.key(found.span.file)?, convert.diagnostic(found, pages)))
            });
            let mut checked: Vec<(Uri, lsp_types::Diagnostic)> = checked.collect();
            let all = analysis.diagnostics().iter();
            checked.extend(all.filter_map(|found| convert.problem(found, pages)));
            for (key, found) in checked.into_iter().chain(self.failures.diagnostics(root, &convert))
            {
                let all = files.entry(key).or_default();
                // Rule sets that import the same file report the same errors in it.
                if !all.contains(&found) {
                    all.push(found);
                }
            }
        }
        let removed: Vec<Uri> =
            self.published.keys().filter(|key| !files.contains_key(key)).cloned().collect();
        for current in removed.iter().filter_map(|key| self.published.remove(key)) {
            fx.send.push(diagnostics(current.uri, None, Vec::new()));
        }
        for (key, found) in files {
            let version = self.documents.get(&key).map(|document| document.version);
            let current = Published {
                uri: self.documents.client_uri(key.clone()),
                version,
                diagnostics: found,
            };
            let previous = self.published.get(&key);
            let quiet = previous.is_none() && version.is_none() && current.diagnostics.is_empty();
            if quiet || previous == Some(&current) {
                continue;
            }
            // The editor keys diagnostics by URI spelling, so clear those under the old spelling.
            if let Some(old) = previous.filter(|old| old.uri != current.uri) {
                fx.send.push(diagnostics(old.uri.clone(), None, Vec::new()));
            }
            fx.send.push(diagnostics(current.uri.clone(), version, current.diagnostics.clone()));
            self.published.insert(key, current);
        }
        fx
    }

    /// Reports a folder's read error, unless it has already been shown.
    fn warn(&mut self, root: &Root, fx: &mut Effects) {
        let Some(error) = self.rulesets.read_error(root).map(ToString::to_string) else {
            self.warned.remove(root);
            return;
        };
        if self.warned.get(root) != Some(&error) {
            fx.send.push(notify::<notification::ShowMessage>(ShowMessageParams {
                typ: MessageType::ERROR,
                message: format!("cairn: {error}"),
            }));
            self.warned.insert(root.clone(), error);
        }
    }
}

fn document_error(reason: DocumentError) -> RpcError {
    RpcError::invalid(reason.to_string())
}

fn diagnostics(uri: Uri, version: Option<i32>, diagnostics: Vec<lsp_types::Diagnostic>) -> Message {
    notify::<notification::PublishDiagnostics>(PublishDiagnosticsParams {
        uri,
        diagnostics,
        version,
    })
}

/// Asks the editor to report rule files, table sources and checked plain files that change on disk.
fn watch_files(client: Client) -> Option<Message> {
    if !client.watches_files {
        return None;
    }
    let watch = |pattern: &str| FileSystemWatcher {
        glob_pattern: GlobPattern::String(pattern.to_owned()),
        kind: None,
    };
    let options = DidChangeWatchedFilesRegistrationOptions {
        watchers: vec![
            watch("**/*.rules.hcl"),
            watch("**/*.test.hcl"),
            watch("**/*.{csv,tsv,xlsx,ods,json,yaml,yml,toml,xml}"),
        ],
    };
    let registration = Registration {
        id: "rules".to_owned(),
        method: notification::DidChangeWatchedFiles::METHOD.to_owned(),
        register_options: serde_json::to_value(options).ok(),
    };
    let params = RegistrationParams { registrations: vec![registration] };
    let method = request::RegisterCapability::METHOD.to_owned();
    Some(Request::new("watch".to_owned().into(), method, params).into())
}

fn capabilities(client: Client) -> ServerCapabilities {
    ServerCapabilities {
        position_encoding: Some(client.encoding_kind()),
        text_document_sync: Some(TextDocumentSyncCapability::Options(TextDocumentSyncOptions {
            open_close: Some(true),
            change: Some(TextDocumentSyncKind::INCREMENTAL),
            save: Some(TextDocumentSyncSaveOptions::SaveOptions(SaveOptions {
                include_text: Some(false),
            })),
            ..TextDocumentSyncOptions::default()
        })),
        hover_provider: Some(HoverProviderCapability::Simple(true)),
        completion_provider: Some(CompletionOptions {
            trigger_characters: Some([".", "\"", "("].map(str::to_owned).to_vec()),
            ..CompletionOptions::default()
        }),
        definition_provider: Some(OneOf::Left(true)),
        references_provider: Some(OneOf::Left(true)),
        document_highlight_provider: Some(OneOf::Left(true)),
        document_symbol_provider: Some(OneOf::Left(true)),
        folding_range_provider: Some(FoldingRangeProviderCapability::Simple(true)),
        document_formatting_provider: Some(OneOf::Left(true)),
        rename_provider: Some(OneOf::Right(RenameOptions {
            prepare_provider: Some(true),
            work_done_progress_options: Default::default(),
        })),
        code_action_provider: Some(CodeActionProviderCapability::Options(CodeActionOptions {
            code_action_kinds: Some(vec![CodeActionKind::QUICKFIX]),
            ..CodeActionOptions::default()
        })),
        code_lens_provider: Some(CodeLensOptions { resolve_provider: Some(false) }),
        execute_command_provider: Some(ExecuteCommandOptions {
            commands: vec![runs::COMMAND.to_owned()],
            work_done_progress_options: WorkDoneProgressOptions { work_done_progress: Some(true) },
        }),
        workspace: Some(WorkspaceServerCapabilities {
            workspace_folders: Some(WorkspaceFoldersServerCapabilities {
                supported: Some(true),
                change_notifications: Some(OneOf::Left(true)),
            }),
            file_operations: None,
        }),
        ..ServerCapabilities::default()
    }
}
