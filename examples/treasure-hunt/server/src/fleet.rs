//! Publishes this server's events and consumes those of all servers, through the local agent.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1::handshake;
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::sync::mpsc::{Receiver, Sender};

use crate::protocol::Input;

/// Maximum number of events queued while the agent is unavailable. Further events are dropped.
pub const EVENTS_MAX: usize = 1_024;
const RETRY_DELAY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub struct Event {
    /// The label of the rule's `broadcast` block.
    pub topic: String,
    pub payload: Value,
    /// Idempotency key, so that a retry does not publish a duplicate.
    pub key: String,
}

/// Publishes queued events in order, retrying each until the agent accepts or permanently rejects it.
pub async fn publish(agent: String, mut outbox: Receiver<Event>) {
    while let Some(Event { topic, payload, key }) = outbox.recv().await {
        let event = json!({"topic": topic, "payload": payload}).to_string();
        loop {
            let reason = match call(&agent, "POST", "/v1/events", &event, Some(&key)).await {
                Ok((status, _)) if status.is_success() => break,
                // The idempotency key makes a retry safe, even if this attempt succeeded.
                Ok((StatusCode::TOO_MANY_REQUESTS, reason)) => reason.to_string(),
                Ok((status, reason)) if status.is_server_error() => reason.to_string(),
                Ok((_, reason)) => {
                    eprintln!("{topic} was rejected: {reason}");
                    break;
                }
                Err(error) => format!("{error:#}"),
            };
            eprintln!("cannot publish {topic}, retrying: {reason}");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

/// Consumes the fleet's events. A new `name` starts with the next event; a known one resumes at its cursor.
pub async fn consume(agent: String, name: String, inputs: Sender<Input>) {
    loop {
        if let Err(error) = poll(&agent, &name, &inputs).await {
            eprintln!("cannot poll events: {error:#}");
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
}

async fn poll(agent: &str, name: &str, inputs: &Sender<Input>) -> Result<()> {
    let path = format!("/v1/events?consumer={name}&wait=30s");
    let (status, page) = call(agent, "GET", &path, "", None).await?;
    ensure!(status.is_success(), "{page}");
    let events = page["events"].as_array().context("events")?;
    for event in events {
        let text = format!("{} {}", event["topic"].as_str().unwrap_or_default(), event["payload"]);
        inputs.send(Input::Announcement(text)).await.context("the game loop stopped")?;
    }
    if !events.is_empty() {
        let ack = json!({"cursor": page["cursor"]}).to_string();
        let (status, reason) =
            call(agent, "POST", &format!("/v1/consumers/{name}/ack"), &ack, None).await?;
        ensure!(status.is_success(), "{reason}");
    }
    Ok(())
}

async fn call(
    agent: &str,
    method: &str,
    path: &str,
    body: &str,
    key: Option<&str>,
) -> Result<(StatusCode, Value)> {
    let stream = TcpStream::connect(agent).await.with_context(|| format!("agent {agent}"))?;
    let (mut sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let mut request = Request::builder().method(method).uri(path).header("host", agent);
    if let Some(key) = key {
        request = request.header("idempotency-key", key);
    }
    let response =
        sender.send_request(request.body(Full::new(Bytes::from(body.to_owned())))?).await?;
    let status = response.status();
    let body = response.into_body().collect().await?.to_bytes();
    let value = if body.is_empty() { Value::Null } else { serde_json::from_slice(&body)? };
    Ok((status, value))
}
