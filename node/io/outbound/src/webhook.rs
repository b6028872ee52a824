//! A `[webhooks.NAME]` table, and one post to its URL.

mod format;

use std::time::{Duration, SystemTime};

use cairn_control::health::notify::{Message, Response};
use cairn_types::failure::Failure;
use cairn_types::health::Severity;
use reqwest::Url;
use reqwest::header::RETRY_AFTER;

use self::format::Format;
use crate::http::{self, Endpoint};
use crate::settings::{self, Table};

const WEBHOOKS_MAX: usize = 16;
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub struct Webhook {
    pub name: String,
    /// The least severity of the findings that it posts, if it posts any.
    pub findings: Option<Severity>,
    format: Format,
    endpoint: Endpoint,
}

impl Webhook {
    pub fn ca_file(&self) -> Option<&str> {
        self.endpoint.ca_file()
    }

    /// Parses the setting `webhooks`, and reads the files that it names.
    pub fn parse_all(json: &str) -> Result<Vec<Webhook>, Failure> {
        let keys = [&http::KEYS[..], &["format", "findings"]].concat();
        settings::tables("webhooks", json, &keys, WEBHOOKS_MAX)?
            .iter()
            .map(Webhook::parse)
            .collect()
    }

    fn parse(table: &Table) -> Result<Webhook, Failure> {
        const HINT: &str =
            "write url_file = \"FILE\", a file with the URL that only the agent can read";
        if table.get("url").is_some() {
            return Err(table.error("`url` is a secret and is not allowed here").hint(HINT));
        }
        let format = match table.text("format")? {
            None | Some("json") => Format::Json,
            Some("slack") => Format::Slack,
            Some("discord") => Format::Discord,
            Some(_) => return Err(table.error("`format` must be json, slack or discord")),
        };
        let severity = |name| {
            let found = Severity::ALL.into_iter().find(|one| one.name() == name);
            found.ok_or_else(|| table.error("`findings` must be problem, game_warning or warning"))
        };
        let findings = table.text("findings")?.map(severity).transpose()?;
        if table.get("url_file").is_none() {
            return Err(table.error("`url_file` is missing").hint(HINT));
        }
        Ok(Webhook { name: table.name.clone(), findings, format, endpoint: Endpoint::new(table)? })
    }

    /// Returns what all controllers must agree on, which excludes paths, proxies and tokens. It reads `url_file`,
    /// and is a secret. Controllers of different releases compare it, so its form is fixed.
    pub fn definition(&self) -> String {
        let format = match self.format {
            Format::Json => "json",
            Format::Slack => "slack",
            Format::Discord => "discord",
        };
        serde_json::json!([self.endpoint.url(), format, self.findings]).to_string()
    }

    /// Posts once. `signer` names the message's key. The response's body is not read: it may quote the URL.
    pub async fn post(&self, message: &Message, signer: Option<&str>) -> Response {
        let (id, body) = (message.id.to_string(), self.format.body(message, signer).to_string());
        let headers = [("content-type", "application/json"), ("idempotency-key", id.as_str())];
        let adjust =
            if matches!(self.format, Format::Discord) { with_wait } else { |_: &mut Url| {} };
        match http::within(TIMEOUT, self.endpoint.post(adjust, &headers, body)).await {
            Ok(response) => {
                let header = response.headers().get(RETRY_AFTER).and_then(|one| one.to_str().ok());
                let wait = header.and_then(|text| retry_after(text, SystemTime::now()));
                Response::Status {
                    code: response.status().as_u16(),
                    retry_after: wait.unwrap_or_default(),
                }
            }
            Err(cause) => Response::Error(cause),
        }
    }
}

/// Without `wait`, Discord reports success before it has stored the message, and may then drop it.
fn with_wait(url: &mut Url) {
    if url.query_pairs().all(|(key, _)| key != "wait") {
        url.query_pairs_mut().append_pair("wait", "true");
    }
}

/// Parses a date or seconds, which some services send with a fraction.
fn retry_after(text: &str, now: SystemTime) -> Option<Duration> {
    match text.parse::<f64>() {
        Ok(seconds) => Duration::try_from_secs_f64(seconds.ceil()).ok(),
        Err(_) => httpdate::parse_http_date(text).ok()?.duration_since(now).ok(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let texts = ["7", "0.2", "Thu, 01 Jan 1970 00:01:00 GMT", "-1", "NaN", "soon"];
        let seconds = texts.map(|text| Some(retry_after(text, SystemTime::UNIX_EPOCH)?.as_secs()));
        assert_eq!(seconds, [Some(7), Some(1), Some(60), None, None, None]);
    }

    #[test]
    fn errors_name_the_key_but_never_the_url() {
        const URL: &str = "http://127.0.0.1:0/hidden";
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, URL).unwrap();
        let parse = |table| Webhook::parse_all(&json!({"ops": table}).to_string());
        for (table, expected) in [
            (json!(URL), "named tables"),
            (json!({}), "webhooks.ops: `url_file` is missing"),
            (json!({"url": URL}), "`url` is a secret"),
            (json!({"url_file": URL}), "cannot be read"),
            (json!({"url_file": file.path()}), "port from 1 to 65535"),
            (json!({"format": URL}), "json, slack or discord"),
            (json!({"fromat": URL}), "did you mean `format`?"),
        ] {
            let error = parse(table).unwrap_err().to_json();
            assert!(error.contains(expected) && !error.contains("hidden"), "{error}");
        }
        std::fs::write(&file, "\u{feff}http://127.0.0.1:1/hidden\r\n").unwrap();
        let webhooks = parse(json!({"url_file": file.path()})).unwrap();
        assert!(!format!("{webhooks:?}").contains("hidden"));
        assert_eq!(webhooks[0].definition(), r#"["http://127.0.0.1:1/hidden","json",null]"#);
        std::fs::write(&file, "http://user:password@127.0.0.1:1/hidden").unwrap();
        assert_eq!(webhooks[0].definition(), r#"["http://127.0.0.1:1/hidden","json",null]"#);
    }
}
