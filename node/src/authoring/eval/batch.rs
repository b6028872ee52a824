//! Batch evaluation: reads one JSON request per line and writes one JSON result per line.
//!
//! Each line is one request of `POST /v1/evaluate`. Lines are sent in batches, so memory use is bounded by
//! one batch. Every result names its version, because the live version can change during a long run.

use std::io::BufRead;
use std::path::Path;

use bytes::Bytes;
use cairn_client::Client;
use cairn_runtime::live::Live;
use cairn_types::body::BODY_BYTES_MAX;
use cairn_types::evaluate::{BatchResponse, REQUESTS_COUNT_MAX, Refusal, batch_items};
use cairn_types::failure::Failure;
use cairn_types::problem::Problem;
use hyper::Method;
use serde_json::Value;
use serde_json::value::RawValue;

use super::{CONTEXT_BYTES_MAX, evaluate_here};
use crate::authoring::local;
use crate::flags::or_rules;
use crate::output;

/// Bytes of the requests of one batch: what an agent takes, less what is put around them.
const BATCH_BYTES_MAX: usize = BODY_BYTES_MAX - 64;

/// Who evaluates.
pub(super) enum Evaluator<'a> {
    /// An agent: a client and the path with its query.
    Agent(Client, String),
    /// A folder.
    Folder(&'a Path),
}

/// Requests that wait, with the number of each one's line.
#[derive(Default)]
struct Batch {
    requests: Vec<(u64, Box<RawValue>)>,
    bytes: usize,
}

impl Batch {
    fn has_room(&self, bytes: usize) -> bool {
        self.requests.is_empty()
            || (self.requests.len() < REQUESTS_COUNT_MAX && self.bytes + bytes <= BATCH_BYTES_MAX)
    }

    fn push(&mut self, line: u64, request: Box<RawValue>) {
        self.bytes += request.get().len() + 1;
        self.requests.push((line, request));
    }
}

/// What a refused request of several begins with.
const REFUSED: &str = "{\"error\":";

/// Lines that were refused while others were answered.
#[derive(Default)]
struct Refused {
    first: Option<Failure>,
    more: u64,
}

impl Refused {
    fn add(&mut self, failure: Failure) {
        match self.first {
            None => self.first = Some(failure),
            Some(_) => self.more += 1,
        }
    }

    fn all(self) -> Result<(), Failure> {
        let Some(mut first) = self.first else { return Ok(()) };
        if self.more > 0 {
            first.message.push_str(&format!("; {} more lines were rejected", self.more));
        }
        Err(first)
    }
}

/// Evaluates every line and prints a result for each, in order, which is an error for a line that is
/// refused. Empty lines are left out.
///
/// # Errors
/// The first line that is wrong, by its number, once all are answered. One that is no JSON ends the run,
/// and so does a batch of which nothing can be answered; what stands before that batch was printed.
pub(super) async fn run(evaluator: &Evaluator<'_>, lines: impl BufRead) -> Result<(), Failure> {
    let live = match evaluator {
        Evaluator::Folder(dir) => Some(local::live(dir, true)?),
        Evaluator::Agent(..) => None,
    };
    let mut batch = Batch::default();
    let (mut reader, mut refused) = (lines, Refused::default());
    for number in 1_u64.. {
        let Some(text) = line(&mut reader, number)? else { break };
        if text.trim().is_empty() {
            continue;
        }
        let request: Box<RawValue> = serde_json::from_str(text.trim()).map_err(|error| {
            Failure::usage(format!("line {number} is not JSON: {error}")).hint(
                "write one request per line, such as \
                 {\"rule\":\"crypt_drop\",\"context\":{\"level\":50}}",
            )
        })?;
        if !batch.has_room(request.get().len()) {
            flush(evaluator, live.as_ref(), std::mem::take(&mut batch), &mut refused).await?;
        }
        batch.push(number, request);
    }
    flush(evaluator, live.as_ref(), batch, &mut refused).await?;
    refused.all()
}

/// The next line without its end; `None` at the end of the input.
fn line(reader: &mut impl BufRead, number: u64) -> Result<Option<String>, Failure> {
    let mut bytes = Vec::new();
    let read = std::io::Read::take(&mut *reader, CONTEXT_BYTES_MAX + 1)
        .read_until(b'\n', &mut bytes)
        .map_err(|error| Failure::usage(format!("cannot read line {number}: {error}")))?;
    if read as u64 > CONTEXT_BYTES_MAX {
        return Err(Failure::usage(format!(
            "line {number} is longer than {CONTEXT_BYTES_MAX} bytes"
        )));
    }
    if read == 0 {
        return Ok(None);
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let at = error.utf8_error().valid_up_to();
        Failure::usage(format!("line {number} is not UTF-8 at byte {at}"))
            .hint("save the file as UTF-8")
    })?;
    // Some editors begin a file with a byte order mark.
    Ok(Some(text.trim_start_matches('\u{feff}').to_owned()))
}

async fn flush(
    evaluator: &Evaluator<'_>,
    live: Option<&Live>,
    batch: Batch,
    refused: &mut Refused,
) -> Result<(), Failure> {
    if batch.requests.is_empty() {
        return Ok(());
    }
    match (evaluator, live) {
        (Evaluator::Agent(client, path), _) => {
            ask(client, path, &batch, refused).await.map_err(or_rules)
        }
        (Evaluator::Folder(_), Some(live)) => here(live, &batch, refused),
        (Evaluator::Folder(_), None) => Err(Failure::internal("the folder was not compiled")),
    }
}

async fn ask(
    client: &Client,
    path: &str,
    batch: &Batch,
    refused: &mut Refused,
) -> Result<(), Failure> {
    let requests: Vec<&str> = batch.requests.iter().map(|(_, request)| request.get()).collect();
    let body = Bytes::from(format!("{{\"requests\":[{}]}}", requests.join(",")));
    let headers = [("content-type", "application/json".to_owned())];
    let answer = client.send(Method::POST, path, &headers, body).await?;
    if answer.status.as_u16() >= 400
        && let Ok(problem) = serde_json::from_slice::<Problem>(&answer.body)
        && let Some((line, rest)) = place(&problem, batch)
    {
        return Err(wrong(line, &rest, problem));
    }
    // Results stay as they were written: numbers keep their digits.
    let answer: BatchResponse<Box<RawValue>> = answer.decode()?;
    let (asked, given) = (batch.requests.len(), answer.results.len());
    if asked != given {
        let message = format!("the agent returned {given} results for {asked} requests");
        return Err(Failure::internal(message));
    }
    for result in &answer.results {
        note(result.get(), batch, refused);
        print(&answer.served.version, result.get());
    }
    Ok(())
}

/// Remembers a result that is an error.
fn note(result: &str, batch: &Batch, refused: &mut Refused) {
    if result.starts_with(REFUSED)
        && let Ok(Refusal { error }) = serde_json::from_str(result)
    {
        let (line, rest) = place(&error, batch).unwrap_or_default();
        refused.add(wrong(line, &rest, error));
    }
}

/// The line that a problem is about, and the rest of the place that it names.
fn place(problem: &Problem, batch: &Batch) -> Option<(u64, String)> {
    let field = problem.location.field.as_deref()?;
    let (index, rest) = field.strip_prefix("requests[")?.split_once(']')?;
    let (line, _) = batch.requests.get(index.parse::<usize>().ok()?)?;
    Some((*line, rest.trim_start_matches('.').to_owned()))
}

fn wrong(line: u64, rest: &str, problem: Problem) -> Failure {
    let at = if rest.is_empty() { String::new() } else { format!(", {rest}") };
    let mut failure =
        Failure::usage(format!("line {line}{at}: {}: {}", problem.title, problem.detail));
    failure.hint = problem.hint;
    failure
}

/// As an agent answers.
fn here(live: &Live, batch: &Batch, refused: &mut Refused) -> Result<(), Failure> {
    let each = batch.requests.iter().enumerate().map(|(index, (_, request))| {
        evaluate_here(live, request.get()).map_err(|problem| {
            let field = problem.location.field.clone().unwrap_or_default();
            let dot = if field.is_empty() || field.starts_with('.') { "" } else { "." };
            problem.field(format!("requests[{index}]{dot}{field}"))
        })
    });
    let results = batch_items(each.collect()).map_err(|problem| {
        let (line, rest) = place(&problem, batch).unwrap_or_default();
        wrong(line, &rest, problem)
    })?;
    for result in results {
        let text = serde_json::to_string(&result);
        let text = text.map_err(|error| Failure::internal(error.to_string()))?;
        note(&text, batch, refused);
        print(live.version(), &text);
    }
    Ok(())
}

/// A result with the version that gave it in front.
fn print(version: &str, result: &str) {
    let version = Value::from(version);
    let members = result.strip_prefix('{').unwrap_or(result);
    output::line(&format!("{{\"version\":{version},{members}"));
}
