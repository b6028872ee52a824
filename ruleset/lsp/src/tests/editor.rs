//! A test editor that drives the server without a clock or streams, and steps the worker manually.

use std::collections::BTreeMap;
use std::path::Path;

use lsp_server::Message;
use serde_json::{Value, json};

use crate::job::Job;
use crate::server::{Effects, Server};
use crate::uri;
use crate::worker::{JobResult, WorkerEvent};

pub(super) const ZONES: &str = "enum \"zone\" { values = [\"meadow\", \"crypt\"] }\n";

pub(super) fn main_rules(name: &str) -> String {
    format!(
        "ruleset \"{name}\" {{\n  dialect = 1\n  context = \"{name}@1\"\n}}\n\
         import \"../shared/zones.rules.hcl\" {{}}\n\
         trigger \"kill\" {{\n  fields = {{ zone = zone }}\n}}\n\
         rule \"reward\" {{\n  on   = kill\n  when = trigger.zone == \"crypt\"\n  emit \"reward\" {{}}\n}}\n"
    )
}

/// A fake editor that records the server's output.
pub(super) struct Editor {
    pub(super) server: Server,
    pub(super) dir: tempfile::TempDir,
    /// The latest published diagnostics, by URI.
    pub(super) diagnostics: BTreeMap<String, Vec<Value>>,
    pub(super) messages: Vec<String>,
    pub(super) progress: Vec<Value>,
    /// Unclaimed responses, by request id.
    pub(super) responses: BTreeMap<i32, Value>,
    last_id: i32,
    /// The worker's current job. `stopped` records whether it was canceled.
    pub(super) job: Option<Job>,
    pub(super) stopped: bool,
}

impl Editor {
    /// Opens a folder with two rule sets that import the same file.
    pub(super) fn new() -> Editor {
        Editor::with(json!({}))
    }

    pub(super) fn with(capabilities: Value) -> Editor {
        let dir = tempfile::Builder::new().prefix("a+b").tempdir().unwrap();
        let mut editor = Editor {
            server: Server::default(),
            dir,
            diagnostics: BTreeMap::new(),
            messages: Vec::new(),
            progress: Vec::new(),
            responses: BTreeMap::new(),
            last_id: 0,
            job: None,
            stopped: false,
        };
        editor.put("hunt/hunt.rules.hcl", &main_rules("hunt"));
        editor.put("raid/raid.rules.hcl", &main_rules("raid"));
        editor.put("shared/zones.rules.hcl", ZONES);
        let folder = json!({ "uri": editor.uri(""), "name": "rules" });
        let params = json!({ "capabilities": capabilities, "workspaceFolders": [folder] });
        assert!(editor.request("initialize", params)["error"].is_null());
        editor
    }

    pub(super) fn put(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    }

    pub(super) fn uri(&self, name: &str) -> String {
        let path = self.dir.path().join(name);
        uri::of(Path::new(path.to_str().unwrap())).unwrap().as_str().to_owned()
    }

    fn apply(&mut self, fx: Effects) {
        for message in fx.send {
            match message {
                Message::Notification(notification) => match notification.method.as_str() {
                    "textDocument/publishDiagnostics" => {
                        let uri = notification.params["uri"].as_str().unwrap().to_owned();
                        let found = notification.params["diagnostics"].as_array().unwrap().clone();
                        self.diagnostics.insert(uri, found);
                    }
                    "$/progress" => self.progress.push(notification.params),
                    _ => self
                        .messages
                        .push(notification.params["message"].as_str().unwrap().to_owned()),
                },
                Message::Response(response) => {
                    let response = serde_json::to_value(response).unwrap();
                    let id = i32::try_from(response["id"].as_i64().unwrap()).unwrap();
                    let before = self.responses.insert(id, response);
                    assert!(before.is_none(), "answered twice: {before:?}");
                }
                Message::Request(_) => {}
            }
        }
        if fx.stop {
            assert!(self.job.is_some(), "nothing to stop");
            self.stopped = true;
        }
        if fx.start.is_some() {
            assert!(self.job.is_none(), "one at a time");
            (self.job, self.stopped) = (fx.start, false);
        }
    }

    /// Sends a request and returns its id.
    pub(super) fn send(&mut self, method: &str, params: Value) -> i32 {
        self.last_id += 1;
        let request = lsp_server::Request::new(self.last_id.into(), method.to_owned(), params);
        let fx = self.server.handle(request.into());
        self.apply(fx);
        self.last_id
    }

    /// Sends a request and returns its immediate response.
    pub(super) fn request(&mut self, method: &str, params: Value) -> Value {
        let id = self.send(method, params);
        self.responses.remove(&id).unwrap_or_else(|| panic!("{method} is not answered"))
    }

    pub(super) fn notify(&mut self, method: &str, params: Value) {
        let notification = lsp_server::Notification::new(method.to_owned(), params);
        let fx = self.server.handle(notification.into());
        self.apply(fx);
    }

    pub(super) fn open(&mut self, uri: &str, text: &str) {
        let document = json!({ "uri": uri, "languageId": "cairn", "version": 1, "text": text });
        self.notify("textDocument/didOpen", json!({ "textDocument": document }));
    }

    pub(super) fn close(&mut self, uri: &str) {
        self.notify("textDocument/didClose", json!({ "textDocument": { "uri": uri } }));
    }

    pub(super) fn change(&mut self, uri: &str, version: i32, changes: Value) {
        let document = json!({ "uri": uri, "version": version });
        let params = json!({ "textDocument": document, "contentChanges": changes });
        self.notify("textDocument/didChange", params);
    }

    /// Publishes diagnostics, as after the debounce, and returns a file's diagnostic codes.
    pub(super) fn codes(&mut self, uri: &str) -> Vec<String> {
        let fx = self.server.publish();
        self.apply(fx);
        let diagnostics = self.diagnostics.get(uri).into_iter().flatten();
        diagnostics.map(|found| found["code"].as_str().unwrap_or("test").to_owned()).collect()
    }

    pub(super) fn rename(&mut self, uri: &str, line: u32, character: u32, name: &str) -> Value {
        let at = json!({ "line": line, "character": character });
        let params = json!({ "textDocument": { "uri": uri }, "position": at, "newName": name });
        self.request("textDocument/rename", params)
    }

    pub(super) fn worker_event(&mut self, event: WorkerEvent) {
        let fx = self.server.on_worker_event(event);
        self.apply(fx);
    }

    /// Runs the worker's job to completion, unless it was canceled.
    pub(super) fn run_job(&mut self) {
        let job = self.job.take().expect("a job");
        let (stopped, mut percents) = (self.stopped, Vec::new());
        let report = job.run(&|| !stopped, &mut |percent| percents.push(percent));
        for percent in percents {
            self.worker_event(WorkerEvent::Percent(percent));
        }
        self.worker_event(WorkerEvent::Ended(report.map_or(JobResult::Stopped, JobResult::Done)));
    }
}
