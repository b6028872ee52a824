//! `POST /v1/evaluate`: many evaluations on one version in one round trip.

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use cairn_runtime::live::json::{borrow_request, eval_problem};
use cairn_types::body::{BODY_BYTES_MAX, from_json};
use cairn_types::evaluate::{Batch, BatchResponse, Payload, batch_items};
use cairn_types::problem::Problem;
use cairn_types::query::Query;
use serde::Deserialize;
use serde_json::value::to_raw_value;

use crate::{Api, body};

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
    let mut slots: Vec<Option<Result<_, Problem>>> = (0..count).map(|_| None).collect();
    let (mut requests, mut indices) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for ((index, request), slot) in items.into_iter().enumerate().zip(&mut slots) {
        match borrow_request(request) {
            Ok(request) => {
                requests.push(request);
                indices.push(index);
            }
            Err((field, reason)) => {
                let problem = Problem::bad("bad-value", "invalid value", reason);
                *slot = Some(Err(problem.field(format!("requests[{index}].{field}"))));
            }
        }
    }
    let encoded =
        live.evaluate_with(&requests, |one| to_raw_value(&one.into_body::<Payload<'_>, _>()));
    for (index, result) in indices.into_iter().zip(encoded) {
        let result = result.map_err(|error| {
            let problem = eval_problem(&error);
            let field = problem.location.field.as_deref().unwrap_or_default();
            let path = format!("requests[{index}]{field}");
            problem.field(path)
        });
        if let Some(slot) = slots.get_mut(index) {
            *slot = Some(result.and_then(|json| json.map_err(|error| unencodable(&error))));
        }
    }
    let results = batch_items(slots.into_iter().flatten().collect())?;
    Ok(body::json_response(&BatchResponse { served: live.served(), results }))
}

fn unencodable(error: &serde_json::Error) -> Problem {
    Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "internal", "cannot encode the result")
        .detail(error.to_string())
}
