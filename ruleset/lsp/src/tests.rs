//! Whole sessions over the wire, without a process.

use std::io::Cursor;
use std::path::Path;

use serde_json::{Value, json};

use crate::{frame, uri};

mod content;
mod editor;
mod live;
mod runs;
mod shared;

const RULES: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\ntrigger \"kill\" {\n  fields = { level = int(1, 100) }\n}\n";
const USE: &str =
    "rule \"drop\" {\n  on   = kill\n  when = trigger.level >= 10\n  emit \"drop\" {}\n}\n";

fn folder() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("a.rules.hcl"), RULES).unwrap();
    std::fs::write(dir.path().join("b.rules.hcl"), USE).unwrap();
    dir
}

fn frames(messages: &[Value]) -> Vec<u8> {
    let frame = |message: &Value| {
        let text = message.to_string();
        format!("Content-Length: {}\r\n\r\n{text}", text.len())
    };
    messages.iter().map(frame).collect::<String>().into_bytes()
}

/// Runs a session on `bytes`. Returns the server's messages and whether it shut down cleanly.
fn session(bytes: Vec<u8>) -> (Vec<Value>, std::io::Result<bool>) {
    let mut out = Vec::new();
    let ended = crate::run(Cursor::new(bytes), &mut out);
    let mut responses = Vec::new();
    let mut rest = out.as_slice();
    while !rest.is_empty() {
        let text = std::str::from_utf8(rest).unwrap();
        let (header, body) = text.split_once("\r\n\r\n").unwrap();
        let length: usize = header.strip_prefix("Content-Length: ").unwrap().parse().unwrap();
        responses.push(serde_json::from_str(&body[..length]).unwrap());
        rest = &rest[header.len() + 4 + length..];
    }
    (responses, ended)
}

fn request(id: i32, method: &str, params: Value) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "method": method, "params": params })
}

fn notification(method: &str, params: Value) -> Value {
    json!({ "jsonrpc": "2.0", "method": method, "params": params })
}

fn initialize(dir: &Path) -> Value {
    let folder = json!({ "uri": uri::of(dir).unwrap(), "name": "rules" });
    request(1, "initialize", json!({ "capabilities": {}, "workspaceFolders": [folder] }))
}

fn open(dir: &Path, name: &str, text: &str) -> Value {
    let uri = uri::of(&dir.join(name)).unwrap();
    let document = json!({ "uri": uri, "languageId": "cairn", "version": 1, "text": text });
    notification("textDocument/didOpen", json!({ "textDocument": document }))
}

fn response(responses: &[Value], id: i32) -> &Value {
    responses
        .iter()
        .find(|response| response["id"] == id)
        .unwrap_or_else(|| panic!("{responses:#?}"))
}

#[test]
fn session_follows_lsp_lifecycle() {
    let dir = folder();
    let exit = notification("exit", Value::Null);
    let (responses, ended) = session(frames(&[
        request(7, "textDocument/hover", json!({})),
        initialize(dir.path()),
        request(2, "initialize", json!({ "capabilities": {} })),
        request(3, "cairn/unknown", json!({})),
        request(4, "textDocument/hover", json!({ "position": "here" })),
        request(5, "shutdown", Value::Null),
        request(6, "textDocument/hover", json!({})),
        exit.clone(),
    ]));
    assert!(ended.unwrap());
    for (id, code) in [(7, -32002), (2, -32600), (3, -32601), (4, -32602), (6, -32600)] {
        assert_eq!(response(&responses, id)["error"]["code"], code, "{responses:#?}");
    }
    assert_eq!(response(&responses, 1)["result"]["capabilities"]["positionEncoding"], "utf-16");
    let shut_down = response(&responses, 5);
    assert!(shut_down["result"].is_null() && shut_down.get("error").is_none());
    // Exiting without `shutdown` is a failure.
    assert!(!session(frames(&[initialize(dir.path()), exit])).1.unwrap());
    assert!(!session(Vec::new()).1.unwrap());
    assert!(session(b"nonsense\r\n\r\n".to_vec()).1.is_err());
}

#[test]
fn malformed_message_gets_error_and_session_continues() {
    let dir = folder();
    let bytes = [
        frames(&[initialize(dir.path())]),
        b"Content-Length: 1\r\n\r\n{".to_vec(),
        frames(&[request(2, "shutdown", Value::Null), notification("exit", Value::Null)]),
    ]
    .concat();
    let (responses, ended) = session(bytes);
    assert!(ended.unwrap());
    assert!(
        responses
            .iter()
            .any(|response| response["id"].is_null() && response["error"]["code"] == -32700)
    );
    assert!(response(&responses, 2).get("error").is_none());
}

#[test]
fn unsaved_edit_affects_other_files() {
    let dir = folder();
    let b = uri::of(&dir.path().join("b.rules.hcl")).unwrap();
    let params =
        json!({ "textDocument": { "uri": b }, "position": { "line": 2, "character": 18 } });
    let (responses, _) = session(frames(&[
        initialize(dir.path()),
        open(dir.path(), "a.rules.hcl", &RULES.replace("level = int(1, 100)", "level = int(5, 9)")),
        request(2, "textDocument/hover", params),
        request(
            3,
            "textDocument/definition",
            json!({ "textDocument": { "uri": b }, "position": { "line": 1, "character": 9 } }),
        ),
        request(4, "shutdown", Value::Null),
        notification("exit", Value::Null),
    ]));
    let text = response(&responses, 2)["result"]["contents"]["value"].as_str().unwrap();
    assert!(text.contains("int, 5 to 9"), "{text}");
    let found = &response(&responses, 3)["result"][0];
    assert!(found["uri"].as_str().unwrap().ends_with("a.rules.hcl"));
    assert_eq!(found["range"]["start"], json!({ "line": 4, "character": 9 }));
}

#[test]
fn request_canceled_while_queued_is_skipped() {
    // Queue the request and its cancellation before the loop sees either.
    let (send, receive) = std::sync::mpsc::sync_channel(8);
    let budget = crate::Budget::new(crate::QUEUE_BYTES_MAX);
    let cursor = &mut Cursor::new(frames(&[
        request(5, "textDocument/hover", json!({})),
        notification("$/cancelRequest", json!({ "id": 5 })),
        notification("exit", Value::Null),
        notification("$/cancelRequest", json!({ "id": 99 })),
    ]));
    for _ in 0..4 {
        send.send(crate::read_event(cursor, &budget).unwrap()).unwrap();
    }
    let mut queue = crate::Queue { receive, pending: Default::default() };
    let mut out = Vec::new();
    // A cancellation without a queued request may target a running test, so it jumps the queue.
    for method in ["$/cancelRequest", "exit"] {
        let event = queue.next(None, &mut out).unwrap();
        let crate::Event::Frame(
            frame::Frame::Message(lsp_server::Message::Notification(message)),
            _,
        ) = event
        else {
            panic!("the canceled request was dispatched")
        };
        assert_eq!(message.method, method);
    }
    let out = String::from_utf8(out).unwrap();
    assert!(out.contains("-32800") && out.contains("\"id\":5") && !out.contains("99"), "{out}");
}

#[test]
fn other_languages_are_ignored() {
    let dir = folder();
    let main = uri::of(&dir.path().join("main.tf")).unwrap();
    let params =
        json!({ "textDocument": { "uri": main }, "position": { "line": 0, "character": 0 } });
    let (responses, _) = session(frames(&[
        initialize(dir.path()),
        open(dir.path(), "main.tf", "resource {"),
        request(2, "textDocument/hover", params.clone()),
        request(3, "textDocument/completion", params),
        request(4, "shutdown", Value::Null),
        notification("exit", Value::Null),
    ]));
    assert!(
        response(&responses, 2)["result"].is_null() && response(&responses, 3)["result"].is_null()
    );
    assert!(
        !responses.iter().any(|response| response["method"] == "textDocument/publishDiagnostics")
    );
}

#[test]
fn invalid_params_get_a_response_without_panicking() {
    let dir = folder();
    let b = uri::of(&dir.path().join("b.rules.hcl")).unwrap();
    let params_at = |line: u64, character: u64| {
        json!({ "textDocument": { "uri": b, "version": 2 }, "position": { "line": line, "character": character },
            "range": { "start": { "line": line, "character": character }, "end": { "line": 0, "character": 0 } },
            "context": { "includeDeclaration": true, "diagnostics": [] }, "newName": "x",
            "contentChanges": [{ "range": { "start": { "line": 9, "character": character }, "end": { "line": 0, "character": 1 } }, "text": "\u{0}é" }],
            "command": "cairn.runTest", "arguments": [{ "uri": b, "test": "none" }] })
    };
    let shapes = [
        Value::Null,
        json!([]),
        json!("x"),
        json!({ "textDocument": { "uri": "::" } }),
        params_at(0, 0),
        params_at(u32::MAX.into(), u32::MAX.into()),
        params_at(u64::MAX, 0),
    ];
    let requests = [
        "hover",
        "completion",
        "definition",
        "references",
        "documentHighlight",
        "prepareRename",
        "rename",
        "documentSymbol",
        "foldingRange",
        "codeAction",
        "codeLens",
        "formatting",
    ];
    let notifications = ["didOpen", "didChange", "didClose", "didSave"];
    let mut messages = vec![initialize(dir.path()), open(dir.path(), "b.rules.hcl", USE)];
    let mut id = 1;
    for shape in &shapes {
        for method in requests {
            id += 1;
            messages.push(request(id, &format!("textDocument/{method}"), shape.clone()));
        }
        id += 1;
        messages.push(request(id, "workspace/executeCommand", shape.clone()));
        for method in notifications {
            messages.push(notification(&format!("textDocument/{method}"), shape.clone()));
        }
        messages.push(notification("workspace/didChangeWorkspaceFolders", shape.clone()));
    }
    messages.push(request(id + 1, "shutdown", Value::Null));
    messages.push(notification("exit", Value::Null));
    let (responses, ended) = session(frames(&messages));
    assert!(ended.unwrap());
    for id in 1..=id + 1 {
        response(&responses, id);
    }
}
