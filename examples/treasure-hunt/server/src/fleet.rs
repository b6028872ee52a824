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

use crate::talk::Happens;

/// Events that wait for an agent that does not answer. More are not told.
pub const EVENTS_MAX: usize = 1_024;
/// Before the agent is asked again after it failed.
const PAUSE: Duration = Duration::from_secs(1);

/// One thing to tell.
#[derive(Debug)]
pub struct Event {
    /// What happened: the label behind `broadcast`.
    pub topic: String,
    /// Its values.
    pub payload: Value,
    /// Names this very happening, so that a second try does not tell it twice.
    pub key: String,
}

/// Publishes what it is told, one after the other, each until the agent has it or refuses it for good.
pub async fn tell(agent: String, mut told: Receiver<Event>) {
    while let Some(Event { topic, payload, key }) = told.recv().await {
        let event = json!({"topic": topic, "payload": payload}).to_string();
        loop {
            let why = match ask(&agent, "POST", "/v1/events", &event, Some(&key)).await {
                Ok((status, _)) if status.is_success() => break,
                // The same key makes another try safe, whatever became of this one.
                Ok((StatusCode::TOO_MANY_REQUESTS, why)) => why.to_string(),
                Ok((status, why)) if status.is_server_error() => why.to_string(),
                Ok((_, why)) => {
                    eprintln!("{topic} is refused: {why}");
                    break;
                }
                Err(error) => format!("{error:#}"),
            };
            eprintln!("{topic} is not told yet: {why}");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Consumes what anybody publishes: from now on at first, then from where a server of this name left off.
pub async fn hear(agent: String, name: String, happens: Sender<Happens>) {
    loop {
        if let Err(error) = poll(&agent, &name, &happens).await {
            eprintln!("no news: {error:#}");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

async fn poll(agent: &str, name: &str, happens: &Sender<Happens>) -> Result<()> {
    let path = format!("/v1/events?consumer={name}&wait=30s");
    let (status, page) = ask(agent, "GET", &path, "", None).await?;
    ensure!(status.is_success(), "{page}");
    let events = page["events"].as_array().context("events")?;
    for event in events {
        let news = format!("{} {}", event["topic"].as_str().unwrap_or_default(), event["payload"]);
        happens.send(Happens::News(news)).await.context("the world has ended")?;
    }
    if !events.is_empty() {
        let ack = json!({"cursor": page["cursor"]}).to_string();
        let (status, why) =
            ask(agent, "POST", &format!("/v1/consumers/{name}/ack"), &ack, None).await?;
        ensure!(status.is_success(), "{why}");
    }
    Ok(())
}

async fn ask(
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
    let answer =
        sender.send_request(request.body(Full::new(Bytes::from(body.to_owned())))?).await?;
    let status = answer.status();
    let body = answer.into_body().collect().await?.to_bytes();
    let value = if body.is_empty() { Value::Null } else { serde_json::from_slice(&body)? };
    Ok((status, value))
}
