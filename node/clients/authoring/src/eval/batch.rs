//! Batch evaluation: reads one JSON request per line and writes one JSON result per line.
//!
//! Each line is one request of `POST /v1/evaluate`. Lines are sent in batches, so memory use is bounded by
//! one batch. Every result names its version, because the live version can change during a long run.

use std::io::BufRead;
use std::path::Path;

use bytes::Bytes;
use cairn_cli::flags::suggest_rules;
use cairn_cli::output;
use cairn_client::Client;
use cairn_ruleset::encoding::{LineError, unicode_lines};
use cairn_runtime::live::Live;
use cairn_types::body::BODY_BYTES_MAX;
use cairn_types::evaluate::{BatchResponse, REQUESTS_COUNT_MAX, Refusal, batch_items};
use cairn_types::failure::Failure;
use cairn_types::problem::Problem;
use hyper::Method;
use serde_json::Value;
use serde_json::value::RawValue;

use super::{CONTEXT_BYTES_MAX, evaluate_local};
use crate::version;

/// Maximum size of a batch: the agent's body limit, minus the JSON wrapper.
const BATCH_BYTES_MAX: usize = BODY_BYTES_MAX - 64;

pub(super) enum Evaluator<'a> {
    /// An agent: a client and the path with its query.
    Agent(Client, String),
    /// A local rule set.
    Folder(&'a Path),
}

/// Pending requests with their line numbers.
#[derive(Default)]
struct Batch {
    requests: Vec<(u64, Box<RawValue>)>,
    bytes: usize,
}

impl Batch {
    fn fits(&self, bytes: usize) -> bool {
        self.requests.is_empty()
            || (self.requests.len() < REQUESTS_COUNT_MAX && self.bytes + bytes <= BATCH_BYTES_MAX)
    }

    fn push(&mut self, line: u64, request: Box<RawValue>) {
        self.bytes += request.get().len() + 1;
        self.requests.push((line, request));
    }
}

/// Prefix of an error result in a batch response.
const ERROR_PREFIX: &str = "{\"error\":";

/// The first per-line error, and the number of further errors.
#[derive(Default)]
struct LineErrors {
    first: Option<Failure>,
    more: u64,
}

impl LineErrors {
    fn add(&mut self, failure: Failure) {
        match self.first {
            None => self.first = Some(failure),
            Some(_) => self.more += 1,
        }
    }

    fn into_result(self) -> Result<(), Failure> {
        let Some(mut first) = self.first else { return Ok(()) };
        if self.more > 0 {
            first.message.push_str(&format!("; {} more lines were rejected", self.more));
        }
        Err(first)
    }
}

/// Evaluates every non-empty line and prints its result or error, in input order.
///
/// # Errors
/// Reports the first rejected line after all lines are processed. Invalid JSON or the failure of a whole
/// batch aborts the run; earlier batches have already been printed.
pub(super) async fn run(evaluator: &Evaluator<'_>, input: impl BufRead) -> Result<(), Failure> {
    let live = match evaluator {
        Evaluator::Folder(dir) => Some(version::load(dir, true)?),
        Evaluator::Agent(..) => None,
    };
    let mut batch = Batch::default();
    let mut errors = LineErrors::default();
    let lines = unicode_lines(input, CONTEXT_BYTES_MAX)
        .map_err(|error| unreadable(1, &LineError::Io(error)))?;
    for (number, line) in (1_u64..).zip(lines) {
        let text = line.map_err(|error| unreadable(number, &error))?;
        if text.trim().is_empty() {
            continue;
        }
        let request: Box<RawValue> = serde_json::from_str(text.trim()).map_err(|error| {
            Failure::usage(format!("line {number} is not JSON: {error}")).hint(
                "write one request per line, such as \
                 {\"rule\":\"crypt_drop\",\"context\":{\"level\":50}}",
            )
        })?;
        if !batch.fits(request.get().len()) {
            flush(evaluator, live.as_ref(), std::mem::take(&mut batch), &mut errors).await?;
        }
        batch.push(number, request);
    }
    flush(evaluator, live.as_ref(), batch, &mut errors).await?;
    errors.into_result()
}

fn unreadable(number: u64, error: &LineError) -> Failure {
    let failure = Failure::usage(format!("line {number} {error}"));
    match error {
        LineError::Invalid(_) => failure.hint("save the file as UTF-8"),
        LineError::Io(_) | LineError::TooLong(_) => failure,
    }
}

async fn flush(
    evaluator: &Evaluator<'_>,
    live: Option<&Live>,
    batch: Batch,
    errors: &mut LineErrors,
) -> Result<(), Failure> {
    if batch.requests.is_empty() {
        return Ok(());
    }
    match (evaluator, live) {
        (Evaluator::Agent(client, path), _) => {
            run_remote(client, path, &batch, errors).await.map_err(suggest_rules)
        }
        (Evaluator::Folder(_), Some(live)) => run_local(live, &batch, errors),
        (Evaluator::Folder(_), None) => Err(Failure::internal("the folder was not compiled")),
    }
}

async fn run_remote(
    client: &Client,
    path: &str,
    batch: &Batch,
    errors: &mut LineErrors,
) -> Result<(), Failure> {
    let requests: Vec<&str> = batch.requests.iter().map(|(_, request)| request.get()).collect();
    let body = Bytes::from(format!("{{\"requests\":[{}]}}", requests.join(",")));
    let headers = [("content-type", "application/json".to_owned())];
    let response = client.send(Method::POST, path, &headers, body).await?;
    if response.status.as_u16() >= 400
        && let Ok(problem) = serde_json::from_slice::<Problem>(&response.body)
        && let Some((line, rest)) = locate(&problem, batch)
    {
        return Err(line_error(line, &rest, problem));
    }
    // Keep the raw JSON, so that numbers lose no precision.
    let response: BatchResponse<Box<RawValue>> = response.decode()?;
    let (expected, actual) = (batch.requests.len(), response.results.len());
    if expected != actual {
        let message = format!("the agent returned {actual} results for {expected} requests");
        return Err(Failure::internal(message));
    }
    for result in &response.results {
        record_if_error(result.get(), batch, errors);
        print(&response.served.version, result.get());
    }
    Ok(())
}

fn record_if_error(result: &str, batch: &Batch, errors: &mut LineErrors) {
    if result.starts_with(ERROR_PREFIX)
        && let Ok(Refusal { error }) = serde_json::from_str(result)
    {
        let (line, rest) = locate(&error, batch).unwrap_or_default();
        errors.add(line_error(line, &rest, error));
    }
}

/// Returns the input line of a problem, and the field path within that request.
fn locate(problem: &Problem, batch: &Batch) -> Option<(u64, String)> {
    let field = problem.location.field.as_deref()?;
    let (index, rest) = field.strip_prefix("requests[")?.split_once(']')?;
    let (line, _) = batch.requests.get(index.parse::<usize>().ok()?)?;
    Some((*line, rest.trim_start_matches('.').to_owned()))
}

fn line_error(line: u64, rest: &str, problem: Problem) -> Failure {
    let at = if rest.is_empty() { String::new() } else { format!(", {rest}") };
    let mut failure =
        Failure::usage(format!("line {line}{at}: {}: {}", problem.title, problem.detail));
    failure.hint = problem.hint;
    failure
}

/// Evaluates a batch in process, with the same output as an agent.
fn run_local(live: &Live, batch: &Batch, errors: &mut LineErrors) -> Result<(), Failure> {
    let each = batch.requests.iter().enumerate().map(|(index, (_, request))| {
        evaluate_local(live, request.get()).map_err(|problem| {
            let field = problem.location.field.clone().unwrap_or_default();
            let dot = if field.is_empty() || field.starts_with('.') { "" } else { "." };
            problem.field(format!("requests[{index}]{dot}{field}"))
        })
    });
    let results = batch_items(each.collect()).map_err(|problem| {
        let (line, rest) = locate(&problem, batch).unwrap_or_default();
        line_error(line, &rest, problem)
    })?;
    for result in results {
        let text = serde_json::to_string(&result);
        let text = text.map_err(|error| Failure::internal(error.to_string()))?;
        record_if_error(&text, batch, errors);
        print(live.version(), &text);
    }
    Ok(())
}

/// Prints a result with `version` as its first field.
fn print(version: &str, result: &str) {
    let version = Value::from(version);
    let members = result.strip_prefix('{').unwrap_or(result);
    output::line(&format!("{{\"version\":{version},{members}"));
}
