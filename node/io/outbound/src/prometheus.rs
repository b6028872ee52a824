//! Instant queries of the Prometheus HTTP API.

use std::time::Duration;

use cairn_control::rollout::{Query, Reading};
use cairn_types::failure::Failure;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{StatusCode, Url};
use serde_json::Value;

use crate::http::{self, Endpoint};
use crate::settings::Table;

/// The keys beside [`http::KEYS`].
pub(crate) const KEYS: [&str; 2] = ["query", "token_file"];
const PLACEHOLDERS: [&str; 4] = ["{{channel}}", "{{version}}", "{{baseline}}", "{{canaries}}"];

/// A server, and a query with placeholders.
#[derive(Clone)]
pub struct Prometheus {
    pub(crate) endpoint: Endpoint,
    template: String,
}

impl Prometheus {
    pub(crate) fn new(table: &Table) -> Result<Prometheus, Failure> {
        let endpoint = Endpoint::new(table)?;
        let template = table.text("query")?.filter(|query| !query.trim().is_empty());
        let template = template.ok_or_else(|| table.error("`query` is missing"))?;
        let mut used = template
            .match_indices("{{")
            .filter_map(|(at, _)| template[at..].split_inclusive("}}").next());
        if let Some(unknown) = used.find(|one| !PLACEHOLDERS.contains(one)) {
            return Err(table
                .error(format!("`query` has the unknown placeholder {unknown}"))
                .hint(format!("use {}", PLACEHOLDERS.join(", "))));
        }
        Ok(Prometheus { endpoint, template: template.to_owned() })
    }

    pub(crate) fn definition(&self) -> Value {
        serde_json::json!([
            self.endpoint.url().as_deref().map(|url| url.trim_end_matches('/')),
            self.template
        ])
    }

    /// Returns the current value of every series in the query's result.
    pub async fn measure(&self, query: &Query, timeout: Duration) -> Reading {
        let body = format!(
            "query={}",
            utf8_percent_encode(&render(&self.template, query), NON_ALPHANUMERIC)
        );
        let headers = [("content-type", "application/x-www-form-urlencoded")];
        let to_api = |url: &mut Url| {
            url.set_path(&format!("{}/api/v1/query", url.path().trim_end_matches('/')))
        };
        let request = async {
            let response = self.endpoint.post(to_api, &headers, body).await?;
            values(response.status(), &http::body(response).await?)
        };
        http::within(timeout, request).await.map_err(|reason| format!("Prometheus: {reason}"))
    }
}

/// Fills in the placeholders. An escaped value has no braces, so it cannot form another placeholder.
fn render(template: &str, query: &Query) -> String {
    let canaries: Vec<String> = query.canaries.iter().map(|name| escape(name, true)).collect();
    let texts = [&query.channel, &query.version, &query.baseline].map(|text| escape(text, false));
    let values = texts.into_iter().chain([format!("(?:{})", canaries.join("|"))]);
    let pairs = PLACEHOLDERS.into_iter().zip(values);
    pairs.fold(template.to_owned(), |text, (placeholder, value)| text.replace(placeholder, &value))
}

/// Escapes text for a PromQL string in single or double quotes, which may be a regular expression.
fn escape(text: &str, is_regex: bool) -> String {
    let one = |c: char| match c {
        _ if c.is_ascii_alphanumeric() || !c.is_ascii() || c == '_' => c.to_string(),
        // The string's parser removes one backslash, and leaves the escape to the regular expression.
        _ if is_regex => format!(r"\\x{:02x}", u32::from(c)),
        _ => format!(r"\x{:02x}", u32::from(c)),
    };
    text.chars().map(one).collect()
}

fn values(status: StatusCode, body: &[u8]) -> Reading {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    if !status.is_success() || body["status"] != "success" {
        return Err(format!("{status}: {}", body["error"].as_str().unwrap_or("no query result")));
    }
    // A federating server reports a missing store only as a warning. Prometheus 2 also puts mere advice there.
    let mut warnings = body["warnings"].as_array().into_iter().flatten().filter_map(Value::as_str);
    if let Some(warning) = warnings.find(|text| !text.starts_with("PromQL info")) {
        return Err(format!("the result has a warning: {warning}"));
    }
    if body["isPartial"] == true {
        return Err("the result is partial".to_owned());
    }
    let number = |sample: &Value| sample[1].as_str()?.parse::<f64>().ok();
    let values = match (body["data"]["resultType"].as_str(), &body["data"]["result"]) {
        (Some("scalar"), sample) => number(sample).map(|value| vec![value]),
        (Some("vector"), Value::Array(all)) => {
            all.iter().map(|one| number(&one["value"])).collect()
        }
        _ => None,
    };
    values.ok_or_else(|| "the result is not a scalar or an instant vector of numbers".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_inside_their_strings() {
        let query = Query {
            gate: "a".into(),
            channel: "{{version}}".into(),
            version: "2+7".into(),
            baseline: "1".into(),
            canaries: vec!["a.b".into(), "\"|\\é".into()],
            started: cairn_gossip::Time::ZERO,
        };
        let expected =
            [r"\x7b\x7bversion\x7d\x7d", r"2\x2b7", "1", r"(?:a\\x2eb|\\x22\\x7c\\x5cé)"];
        assert_eq!(PLACEHOLDERS.map(|placeholder| render(placeholder, &query)), expected);
    }

    #[test]
    fn a_partial_result_is_an_error() {
        let is_ok = |field: &str| {
            let data = r#""data":{"resultType":"scalar","result":[1,"0"]}"#;
            let body = format!(r#"{{"status":"success",{data},{field}}}"#);
            values(StatusCode::OK, body.as_bytes()).is_ok()
        };
        assert!(is_ok(r#""warnings":["PromQL info: not a counter"]"#));
        assert!(!is_ok(r#""warnings":["a store is down"]"#) && !is_ok(r#""isPartial":true"#));
    }

    #[test]
    fn only_scalars_and_vectors_have_values() {
        let read = |kind: &str, result: &str| {
            let body = format!(
                r#"{{"status":"success","data":{{"resultType":"{kind}","result":{result}}}}}"#
            );
            values(StatusCode::OK, body.as_bytes())
        };
        assert_eq!(
            read("vector", r#"[{"value":[1,"0.5"]},{"value":[1,"+Inf"]}]"#),
            Ok(vec![0.5, f64::INFINITY])
        );
        assert!(read("scalar", r#"[1,"NaN"]"#).unwrap()[0].is_nan());
        assert!(read("matrix", "[]").is_err() && read("vector", r#"[{"histogram":[]}]"#).is_err());
        assert!(values(StatusCode::OK, b"<html>").is_err());
    }
}
