//! Tests started from a code lens: when responses are sent, and where failures are shown.

use serde_json::{Value, json};

use super::editor::{Editor, main_rules};
use crate::job::DIFFERENCE_COUNT_MAX;
use crate::server::runs::RUN_COUNT_MAX;
use crate::worker::{JobResult, WorkerEvent};

/// Returns the `hunt` rules with two failing tests. The second fails in two of its four cases.
fn failing_rules() -> String {
    main_rules("hunt")
        + "test \"t\" {\n  on        = kill\n  trigger   = { zone = \"crypt\" }\n  not_fired = [reward]\n}\n\
           test \"u\" {\n  on    = kill\n  fired = [reward]\n  cases = [\n    \
           { trigger = { zone = \"crypt\" } }, { trigger = { zone = \"crypt\" } },\n    \
           { trigger = { zone = \"meadow\" } }, { trigger = { zone = \"meadow\" } },\n  ]\n}\n"
}

/// Returns an editor that has the failing rules open, and the document's URI.
fn editor(capabilities: Value) -> (Editor, String) {
    let mut editor = Editor::with(capabilities);
    let hunt = editor.uri("hunt/hunt.rules.hcl");
    editor.put("hunt/hunt.rules.hcl", &failing_rules());
    editor.open(&hunt, &failing_rules());
    assert_eq!(editor.codes(&hunt), [""; 0]);
    (editor, hunt)
}

fn command(uri: &str, test: &str) -> Value {
    json!({ "command": "cairn.runTest", "arguments": [{ "uri": uri, "test": test }] })
}

impl Editor {
    fn run(&mut self, uri: &str, test: &str) -> i32 {
        self.send("workspace/executeCommand", command(uri, test))
    }

    fn cancel(&mut self, id: i32) {
        self.notify("$/cancelRequest", json!({ "id": id }));
    }

    /// Takes a request's response and returns its error code.
    fn error_code(&mut self, id: i32) -> Value {
        self.responses.remove(&id).expect("an answer")["error"]["code"].clone()
    }
}

#[test]
fn requests_and_edits_do_not_wait_for_a_run() {
    let (mut editor, hunt) = editor(json!({}));
    let id = editor.run(&hunt, "u");
    let params =
        json!({ "textDocument": { "uri": hunt }, "position": { "line": 5, "character": 10 } });
    let hover = editor.request("textDocument/hover", params);
    assert!(hover["result"]["contents"]["value"].is_string(), "{hover}");
    editor.change(&hunt, 2, json!([{ "text": "@@@" }]));
    assert!(!editor.codes(&hunt).is_empty());
    assert!(editor.responses.is_empty(), "{:?}", editor.responses);
    editor.run_job();
    let response = editor.responses.remove(&id).unwrap();
    assert_eq!(
        (&response["result"]["passed"], &response["result"]["failed"]),
        (&json!(2), &json!(2))
    );
}

#[test]
fn failures_are_cleared_when_disk_changes() {
    let (mut editor, hunt) = editor(json!({}));
    let id = editor.run(&hunt, "t");
    editor.run_job();
    assert_eq!(editor.responses[&id]["result"]["failed"], 1);
    assert_eq!(editor.codes(&hunt), ["test"]);
    // Saving unchanged text keeps the failure.
    editor.notify("textDocument/didSave", json!({ "textDocument": { "uri": hunt } }));
    assert_eq!(editor.codes(&hunt), ["test"]);
    editor.put("hunt/more.rules.hcl", "# more\n");
    editor.notify("workspace/didChangeWatchedFiles", json!({ "changes": [] }));
    assert_eq!(editor.codes(&hunt), [""; 0]);
}

#[test]
fn failures_are_shown_only_for_the_tested_text() {
    let stale = "(for the rules at the time of the request)";
    let (mut editor, hunt) = editor(json!({}));
    // A run on outdated text is not shown, and does not discard the failures of the restored text.
    editor.run(&hunt, "t");
    editor.run_job();
    editor.change(&hunt, 2, json!([{ "text": failing_rules() + "# more\n" }]));
    editor.run(&hunt, "u");
    editor.change(&hunt, 3, json!([{ "text": failing_rules() }]));
    editor.run_job();
    assert!(editor.messages.pop().unwrap().ends_with(stale));
    assert_eq!(editor.codes(&hunt), ["test"]);
    // The text is edited and restored during the run.
    editor.run(&hunt, "u");
    editor.change(&hunt, 4, json!([{ "text": "@@@" }]));
    editor.codes(&hunt);
    editor.change(&hunt, 5, json!([{ "text": failing_rules() }]));
    editor.run_job();
    assert!(!editor.messages.pop().unwrap().ends_with(stale));
    assert_eq!(editor.codes(&hunt), ["test"; 2]);
    // The document is closed and reopened during the run.
    editor.run(&hunt, "t");
    editor.close(&hunt);
    assert_eq!(editor.codes(&hunt), [""; 0]);
    editor.open(&hunt, &failing_rules());
    editor.run_job();
    assert!(editor.messages.pop().unwrap().ends_with(stale));
    assert_eq!(editor.codes(&hunt), [""; 0]);
    // The document is closed just before the run ends, which discards the failures.
    editor.run(&hunt, "t");
    editor.close(&hunt);
    editor.run_job();
    assert_eq!(editor.codes(&hunt), [""; 0]);
    editor.open(&hunt, &failing_rules());
    assert_eq!(editor.codes(&hunt), [""; 0]);
}

#[test]
fn runs_are_queued_up_to_the_limit() {
    let (mut editor, hunt) = editor(json!({}));
    let mut ids: Vec<i32> = (0..RUN_COUNT_MAX).map(|_| editor.run(&hunt, "t")).collect();
    assert!(editor.responses.is_empty(), "{:?}", editor.responses);
    let rejected = editor.request("workspace/executeCommand", command(&hunt, "t"));
    let message = rejected["error"]["message"].as_str().unwrap();
    assert!(message.starts_with("16 tests running or queued, limit 16; "), "{message}");
    // Canceling a queued run frees its slot immediately.
    let third = ids.remove(2);
    editor.cancel(third);
    assert_eq!((editor.error_code(third), editor.stopped), (json!(-32800), false));
    ids.push(editor.run(&hunt, "t"));
    for id in ids {
        assert!(editor.responses.is_empty(), "{:?}", editor.responses);
        editor.run_job();
        assert_eq!(editor.responses.remove(&id).unwrap()["result"]["failed"], 1);
    }
    assert!(editor.job.is_none());
}

#[test]
fn canceled_run_is_answered_once_and_blocks_next_until_it_ends() {
    let (mut editor, hunt) = editor(json!({}));
    let (first, second) = (editor.run(&hunt, "t"), editor.run(&hunt, "u"));
    editor.cancel(first);
    assert_eq!((editor.error_code(first), editor.stopped), (json!(-32800), true));
    editor.stopped = false;
    // Ids that are already answered, unknown or invalid are ignored.
    for id in [json!(first), json!(99), json!({})] {
        editor.notify("$/cancelRequest", json!({ "id": id }));
    }
    assert!(editor.responses.is_empty() && !editor.stopped);
    // The job finishes before it sees the cancellation, and its result is discarded.
    editor.run_job();
    assert!(editor.responses.is_empty() && editor.messages.is_empty());
    editor.run_job();
    assert_eq!(editor.responses.remove(&second).unwrap()["result"]["failed"], 2);
    let third = editor.run(&hunt, "t");
    editor.cancel(third);
    editor.run_job();
    assert_eq!(editor.error_code(third), json!(-32800));
    assert!(editor.job.is_none() && editor.responses.is_empty());
    assert_eq!(editor.codes(&hunt), ["test"; 2]);
}

#[test]
fn panicking_run_returns_error_and_next_run_starts() {
    let (mut editor, hunt) = editor(json!({}));
    let (first, second) = (editor.run(&hunt, "t"), editor.run(&hunt, "t"));
    editor.job = None;
    editor.worker_event(WorkerEvent::Ended(JobResult::Panicked));
    assert_eq!(editor.error_code(first), json!(-32603));
    editor.run_job();
    assert_eq!(editor.responses.remove(&second).unwrap()["result"]["failed"], 1);
}

#[test]
fn differences_are_truncated_but_all_failures_counted() {
    for count in [DIFFERENCE_COUNT_MAX, DIFFERENCE_COUNT_MAX + 1] {
        let (mut editor, hunt) = editor(json!({}));
        let row = "    { trigger = { zone = \"meadow\" } },\n";
        let rows = row.repeat(count);
        let test = format!(
            "test \"v\" {{\n  on    = kill\n  fired = [reward]\n  cases = [\n{rows}  ]\n}}\n"
        );
        editor.change(&hunt, 2, json!([{ "text": main_rules("hunt") + &test }]));
        let id = editor.run(&hunt, "v");
        editor.run_job();
        let response = editor.responses.remove(&id).unwrap();
        assert_eq!(response["result"]["failed"], count, "{response}");
        let differences = response["result"]["differences"].as_array().unwrap();
        assert_eq!(differences.len(), DIFFERENCE_COUNT_MAX);
        assert_eq!(editor.codes(&hunt).len(), DIFFERENCE_COUNT_MAX);
    }
}

#[test]
fn progress_requires_capability_and_token() {
    let supported = json!({ "window": { "workDoneProgress": true } });
    for (capabilities, token, expects_progress) in [
        (supported.clone(), Some(json!("t")), true),
        (supported, None, false),
        (json!({}), Some(json!(7)), false),
    ] {
        let (mut editor, hunt) = editor(capabilities);
        let mut params = command(&hunt, "u");
        if let Some(token) = &token {
            params["workDoneToken"] = token.clone();
        }
        editor.send("workspace/executeCommand", params.clone());
        editor.run_job();
        let take_progress = |editor: &mut Editor| -> Vec<Value> {
            let all = std::mem::take(&mut editor.progress);
            assert!(all.iter().all(|one| Some(&one["token"]) == token.as_ref()), "{all:?}");
            all.iter().map(|one| one["value"].clone()).collect()
        };
        let expected = [
            json!({ "kind": "begin", "title": "Test \"u\"", "cancellable": true, "percentage": 0 }),
            json!({ "kind": "report", "percentage": 25 }),
            json!({ "kind": "report", "percentage": 50 }),
            json!({ "kind": "report", "percentage": 75 }),
        ];
        let mut received = take_progress(&mut editor);
        if !expects_progress {
            assert_eq!(received, [Value::Null; 0]);
            continue;
        }
        let end = received.pop().unwrap();
        assert_eq!(received, expected);
        let message = end["message"].as_str().unwrap();
        assert!(end["kind"] == "end" && message.starts_with("u: 2 of 4 failed: "), "{end}");
        // A queued run reports no progress. The active run reports its end when canceled, here by its token.
        let first = editor.send("workspace/executeCommand", params.clone());
        let second = editor.send("workspace/executeCommand", params);
        editor.cancel(second);
        editor.notify("window/workDoneProgress/cancel", json!({ "token": token }));
        editor.worker_event(WorkerEvent::Percent(50));
        let received = take_progress(&mut editor);
        assert_eq!(
            received[1..],
            [json!({ "kind": "end", "message": "cancelled" })],
            "{received:?}"
        );
        assert_eq!(
            (editor.error_code(first), editor.error_code(second)),
            (json!(-32800), json!(-32800))
        );
        assert!(editor.stopped);
    }
}

#[test]
fn shutdown_answers_every_run() {
    let (mut editor, hunt) = editor(json!({}));
    let runs = [editor.run(&hunt, "t"), editor.run(&hunt, "t"), editor.run(&hunt, "u")];
    assert!(editor.request("shutdown", Value::Null)["error"].is_null());
    assert_eq!(runs.map(|id| editor.error_code(id)), [json!(-32800), json!(-32800), json!(-32800)]);
    assert!(editor.stopped);
    editor.run_job();
    assert!(editor.job.is_none() && editor.responses.is_empty() && editor.messages.is_empty());
}
