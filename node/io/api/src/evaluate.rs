//! `POST /v1/evaluate`: many evaluations on one version in one round trip.

use std::ops::Range;

use axum::body::Body;
use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use cairn_runtime::live::Caller;
use cairn_runtime::live::json::{borrow_request, eval_problem};
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::evaluate::{Batch, BatchItem, BatchResponse, Payload, batch_items};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use cairn_types::served::Served;
use serde::Deserialize;

use crate::{Api, body};

/// The room that is reserved for each result.
const RESULT_BYTES_USUAL: usize = 1_000;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChannelQuery {
    channel: Option<String>,
}

impl ChannelQuery {
    pub fn channel(&self) -> Option<&str> {
        self.channel.as_deref()
    }
}

/// Shows the shape of a batch if the body is JSON with an error outside its requests.
fn add_batch_hint(problem: Problem) -> Problem {
    let field = problem.location.field.as_deref().unwrap_or_default();
    if problem.code != "bad-request" || field.starts_with("requests[") {
        return problem;
    }
    problem.hint(
        r#"wrap the evaluations in `requests`: {"requests": [{"trigger": "NAME", "context": {}}]}"#,
    )
}

/// Evaluates the batch on one version. A failed request does not affect the others.
///
/// # Errors
/// 400 with the request index and field if every request fails.
pub async fn evaluate(
    State(api): State<Api>,
    Query(query): Query<ChannelQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let batch: Batch<'_> = from_json(&bytes).map_err(add_batch_hint)?;
    let items = batch.requests.items("requests")?;
    let count = items.len();
    let live = api.live(query.channel())?;
    crate::note_request(&live, &headers);
    let caller = crate::caller(&headers);
    let mut slots: Vec<Option<Result<_, Problem>>> = (0..count).map(|_| None).collect();
    let (mut requests, mut indices) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for ((index, request), slot) in items.into_iter().enumerate().zip(&mut slots) {
        match borrow_request(request) {
            Ok(mut request) => {
                if caller == Caller::Unguarded {
                    request.omitted.supply_state();
                }
                requests.push(request);
                indices.push(index);
            }
            Err((field, reason)) => {
                let problem = Problem::bad("bad-value", "invalid value", reason);
                *slot = Some(Err(problem.field(format!("requests[{index}].{field}"))));
            }
        }
    }
    let mut json = Vec::with_capacity(count * RESULT_BYTES_USUAL);
    let encoded = live.evaluate_with(caller, &requests, |one| {
        let start = json.len();
        serde_json::to_writer(&mut json, &one.into_body::<Payload<'_>, _>())
            .map(|()| start..json.len())
    });
    for (index, result) in indices.into_iter().zip(encoded) {
        let result = result.map_err(|error| {
            let problem = eval_problem(&error);
            let field = problem.location.field.as_deref().unwrap_or_default();
            let path = format!("requests[{index}]{field}");
            problem.field(path)
        });
        if let Some(slot) = slots.get_mut(index) {
            *slot = Some(result.and_then(|range| range.map_err(|error| unencodable(&error))));
        }
    }
    let results = batch_items(slots.into_iter().flatten().collect())?;
    let response = join(live.served(), results, &json).map_err(|error| unencodable(&error))?;
    Ok(([(CONTENT_TYPE, HeaderValue::from_static("application/json"))], Body::from(response))
        .into_response())
}

/// Encodes a [`BatchResponse`] whose outcomes are ranges of `json`. As `RawValue`s, they would all be parsed again,
/// which makes a batch a quarter slower.
fn join(
    served: Served,
    results: Vec<BatchItem<Range<usize>>>,
    json: &[u8],
) -> serde_json::Result<Vec<u8>> {
    const END: &[u8] = b"]}";
    let mut response = Vec::with_capacity(json.len() + results.len() + RESULT_BYTES_USUAL);
    serde_json::to_writer(&mut response, &BatchResponse::<()> { served, results: Vec::new() })?;
    response.truncate(response.len() - END.len());
    for (index, result) in results.into_iter().enumerate() {
        response.extend((index > 0).then_some(b','));
        match result {
            BatchItem::Outcome(range) => response.extend_from_slice(&json[range]),
            BatchItem::Refused(refusal) => serde_json::to_writer(&mut response, &refusal)?,
        }
    }
    response.extend_from_slice(END);
    Ok(response)
}

fn unencodable(error: &serde_json::Error) -> Problem {
    Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "internal", "cannot encode the result")
        .detail(error.to_string())
}
