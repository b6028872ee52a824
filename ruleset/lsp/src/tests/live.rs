//! End-to-end sessions with real threads, driven message by message while a very long test runs.

use std::io::{self, BufReader, Read, Write};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel, sync_channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cairn_ruleset::lang::Source;
use cairn_ruleset::lang::ide::Analysis;
use serde_json::{Value, json};

use super::{RULES, frames, notification, open, request};
use crate::job::Job;
use crate::worker::{JobResult, Worker, WorkerEvent};
use crate::{Event, uri};

/// Timeout that only ends a hung test. No test depends on elapsed time.
const DEADLINE: Duration = Duration::from_secs(120);

/// Returns rules with a quick test, and a slow one that rolls a very large number of entries.
fn rules() -> String {
    let outcomes: String = (0..8)
        .map(|n| format!("  emit \"flood{n}\" {{\n    table = pile\n    count = 1000\n  }}\n"))
        .collect();
    let expects: String =
        (0..8).map(|n| format!("  expect \"flood{n}\" {{\n    rolls = 1000\n  }}\n")).collect();
    let cases: String = (0..1024).map(|seed| format!("    {{ seed = {seed} }},\n")).collect();
    format!(
        "{RULES}loot_table \"pile\" {{\n  rolls = 100\n  entry \"coin\" {{ weight = 1 }}\n  \
         entry \"crown\" {{ weight = 1 }}\n  pity \"crown\" {{ after = 9 }}\n}}\n\
         rule \"flood\" {{\n  on = kill\n{outcomes}}}\n\
         test \"quick\" {{\n  on    = kill\n  fired = [flood]\n}}\n\
         test \"slow\" {{\n  on    = kill\n  cases = [\n{cases}  ]\n{expects}}}\n"
    )
}

/// A reader that is fed by a channel and reaches EOF when the sender is dropped.
struct ChannelReader {
    from: Receiver<Vec<u8>>,
    bytes: io::Cursor<Vec<u8>>,
}

impl Read for ChannelReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while self.bytes.position() == self.bytes.get_ref().len() as u64 {
            let Ok(bytes) = self.from.recv() else { return Ok(0) };
            self.bytes = io::Cursor::new(bytes);
        }
        self.bytes.read(into)
    }
}

/// A writer that parses each flushed message and forwards it to a channel.
struct ChannelWriter {
    to: Sender<Value>,
    bytes: Vec<u8>,
}

impl Write for ChannelWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.extend(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let text = String::from_utf8(std::mem::take(&mut self.bytes)).unwrap();
        let (_, body) = text.split_once("\r\n\r\n").unwrap();
        // The test may already have dropped the receiver.
        let _ = self.to.send(serde_json::from_str(body)?);
        Ok(())
    }
}

/// A running session and the messages received from it.
struct LiveSession {
    dir: tempfile::TempDir,
    to: Sender<Vec<u8>>,
    from: Receiver<Value>,
    received: Vec<Value>,
    session: JoinHandle<io::Result<bool>>,
}

impl LiveSession {
    /// Starts a session and opens the rules.
    fn new() -> LiveSession {
        let dir = tempfile::tempdir().unwrap();
        let (to, receive) = channel();
        let (send, from) = channel();
        let session = std::thread::spawn(move || {
            let wire = ChannelReader { from: receive, bytes: io::Cursor::default() };
            let mut frames = ChannelWriter { to: send, bytes: Vec::new() };
            crate::run(BufReader::new(wire), &mut frames)
        });
        let mut live = LiveSession { dir, to, from, received: Vec::new(), session };
        let folder = json!({ "uri": uri::of(live.dir.path()).unwrap(), "name": "rules" });
        let capabilities = json!({ "window": { "workDoneProgress": true } });
        let params = json!({ "capabilities": capabilities, "workspaceFolders": [folder] });
        live.send(&request(1, "initialize", params));
        live.send(&open(live.dir.path(), "a.rules.hcl", &rules()));
        let published =
            live.wait_for(|update| update["method"] == "textDocument/publishDiagnostics");
        assert_eq!(published["params"]["diagnostics"], json!([]));
        live
    }

    fn uri(&self) -> Value {
        json!(uri::of(&self.dir.path().join("a.rules.hcl")).unwrap())
    }

    fn send(&self, message: &Value) {
        self.to.send(frames(std::slice::from_ref(message))).unwrap();
    }

    /// Waits for the next message that matches the predicate.
    fn wait_for(&mut self, predicate: impl Fn(&Value) -> bool) -> Value {
        // Use one overall deadline, because progress messages could keep arriving for hours.
        let deadline = Instant::now() + DEADLINE;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let Ok(message) = self.from.recv_timeout(left) else {
                panic!("timed out; received: {:#?}", self.received)
            };
            self.received.push(message.clone());
            if predicate(&message) {
                return message;
            }
        }
    }

    fn response(&mut self, id: i32) -> Value {
        self.wait_for(|message| message["id"] == id && message["method"].is_null())
    }

    fn run(&self, id: i32, test: &str) {
        let argument = json!({ "uri": self.uri(), "test": test });
        let params =
            json!({ "command": "cairn.runTest", "arguments": [argument], "workDoneToken": id });
        self.send(&request(id, "workspace/executeCommand", params));
    }

    /// Waits until the worker has started the run.
    fn wait_started(&mut self, id: i32) {
        self.wait_for(|update| {
            update["params"]["token"] == id && update["params"]["value"]["kind"] == "begin"
        });
    }

    /// Closes the input, and returns whether the session shut down cleanly.
    fn end(self) -> bool {
        drop(self.to);
        self.session.join().unwrap().unwrap()
    }
}

#[test]
fn server_stays_responsive_and_can_cancel_running_test() {
    let mut live = LiveSession::new();
    live.run(2, "slow");
    live.wait_started(2);
    let document = json!({ "uri": live.uri(), "version": 2 });
    let params = json!({ "textDocument": document, "position": { "line": 4, "character": 10 } });
    live.send(&request(3, "textDocument/hover", params));
    assert!(live.response(3)["result"]["contents"]["value"].is_string());
    let start = json!({ "line": 0, "character": 0 });
    let change = json!({ "range": { "start": start, "end": start }, "text": "@" });
    let changed = json!({ "textDocument": document, "contentChanges": [change] });
    live.send(&notification("textDocument/didChange", changed));
    live.wait_for(|update| update["params"]["version"] == 2);
    let answered = live.received.iter().any(|message| message["id"] == 2);
    assert!(!answered, "the slow test finished early: {:#?}", live.received);

    live.send(&notification("$/cancelRequest", json!({ "id": 2 })));
    assert_eq!(live.response(2)["error"]["code"], -32800);
    // The next run starts only after the worker has abandoned the canceled one.
    let change =
        json!({ "range": { "start": start, "end": { "line": 0, "character": 1 } }, "text": "" });
    let document = json!({ "uri": live.uri(), "version": 3 });
    let changed = json!({ "textDocument": document, "contentChanges": [change] });
    live.send(&notification("textDocument/didChange", changed));
    live.run(4, "quick");
    let result = live.response(4);
    assert_eq!(result["result"]["passed"], 1, "{result}");

    live.run(5, "slow");
    live.run(6, "quick");
    live.wait_started(5);
    live.send(&request(7, "shutdown", Value::Null));
    live.send(&notification("exit", Value::Null));
    assert!(live.response(7)["error"].is_null());
    for id in [5, 6] {
        let response =
            live.received.iter().find(|sent| sent["id"] == id).expect("before `shutdown`");
        assert_eq!(response["error"]["code"], -32800, "{response}");
    }
    assert!(live.end());
}

#[test]
fn exit_does_not_wait_for_running_test() {
    for exits in [true, false] {
        let mut live = LiveSession::new();
        live.run(2, "slow");
        live.wait_started(2);
        if exits {
            live.send(&notification("exit", Value::Null));
        }
        assert!(!live.end(), "`shutdown` was not sent");
    }
}

#[test]
fn worker_cancels_job_on_stop_and_drop() {
    let source = Source { name: "a.rules.hcl".to_owned(), text: rules() };
    let analysis = Arc::new(Analysis::new(vec![source]));
    let job = |test: &str| Job::new(analysis.clone(), test.to_owned()).unwrap();
    let (send, receive) = sync_channel(1);
    let mut worker = Worker::spawn(send).unwrap();
    let next = || match receive.recv_timeout(DEADLINE) {
        Ok(Event::Worker(result)) => Some(result),
        Ok(_) => panic!("unexpected event from the worker"),
        Err(_) => None,
    };
    worker.start(job("quick"));
    assert!(
        matches!(next(), Some(WorkerEvent::Ended(JobResult::Done(report))) if report.passed == 1)
    );
    worker.start(job("slow"));
    worker.stop();
    assert_eq!(next(), Some(WorkerEvent::Ended(JobResult::Stopped)));
    // A stop affects only the job that was running.
    worker.start(job("quick"));
    assert!(matches!(next(), Some(WorkerEvent::Ended(JobResult::Done(_)))));
    worker.start(job("slow"));
    drop(worker);
    assert_eq!(next(), Some(WorkerEvent::Ended(JobResult::Stopped)));
    assert!(receive.recv().is_err(), "the worker thread is still running");
}
