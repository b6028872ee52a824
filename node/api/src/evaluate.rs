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

/// Query of the batch.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Which {
    channel: Option<String>,
}

impl Which {
    /// The channel that is named.
    pub fn channel(&self) -> Option<&str> {
        self.channel.as_deref()
    }
}

/// Shows the shape of a batch if the body is JSON with an error outside its requests.
fn hint_at_wrapper(problem: Problem) -> Problem {
    let field = problem.location.field.as_deref().unwrap_or_default();
    if problem.code != "bad-request" || field.starts_with("requests[") {
        return problem;
    }
    problem.hint(
        r#"wrap the evaluations in `requests`: {"requests": [{"trigger": "NAME", "context": {}}]}"#,
    )
}

/// Evaluates the batch on one version. What is refused of it keeps nothing else from its answer.
///
/// # Errors
/// 400 naming the request and the field where none of them can be answered.
pub async fn evaluate(
    State(api): State<Api>,
    Query(which): Query<Which>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let bytes = body::read(&headers, body, BODY_BYTES_MAX).await?;
    let batch: Batch<'_> = from_json(&bytes).map_err(hint_at_wrapper)?;
    let given = batch.requests.items("requests")?;
    let count = given.len();
    let live = api.live(which.channel())?;
    let mut all: Vec<Option<Result<_, Problem>>> = (0..count).map(|_| None).collect();
    let (mut requests, mut places) = (Vec::with_capacity(count), Vec::with_capacity(count));
    for ((index, request), answer) in given.into_iter().enumerate().zip(&mut all) {
        match borrow_request(request) {
            Ok(request) => {
                requests.push(request);
                places.push(index);
            }
            Err((field, reason)) => {
                let problem = Problem::bad("bad-value", "invalid value", reason);
                *answer = Some(Err(problem.field(format!("requests[{index}].{field}"))));
            }
        }
    }
    let encoded =
        live.evaluate_with(&requests, |one| to_raw_value(&one.into_body::<Payload<'_>, _>()));
    for (index, result) in places.into_iter().zip(encoded) {
        let result = result.map_err(|error| {
            let problem = eval_problem(&error);
            let field = problem.location.field.as_deref().unwrap_or_default();
            let place = format!("requests[{index}]{field}");
            problem.field(place)
        });
        if let Some(answer) = all.get_mut(index) {
            *answer = Some(result.and_then(|json| json.map_err(|error| unencodable(&error))));
        }
    }
    let results = batch_items(all.into_iter().flatten().collect())?;
    Ok(body::answer(&BatchResponse { served: live.served(), results }))
}

fn unencodable(error: &serde_json::Error) -> Problem {
    Problem::of(StatusCode::INTERNAL_SERVER_ERROR, "internal", "cannot encode the result")
        .detail(error.to_string())
}
