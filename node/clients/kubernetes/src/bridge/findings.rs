//! Reports to the agent what it should list among the fleet's findings.

use std::time::{Duration, Instant};

use cairn_client::Client;
use cairn_types::health::Refusal;
use reqwest::Method;
use tokio::time::sleep;

use super::server::Server;

/// The agent drops a report that is not repeated, so a bridge that was uninstalled leaves no finding.
const PERIOD: Duration = Duration::from_secs(2);

/// Reports the bridge's own fault while it has one, until the future is dropped.
pub(super) async fn run(server: &Server, agent: &Client) {
    let mut was_broken = false;
    loop {
        sleep(PERIOD).await;
        let fault = server.health().fault(Instant::now());
        match (std::mem::replace(&mut was_broken, fault.is_some()), &fault) {
            (false, None) => continue,
            (false, Some(fault)) => tracing::warn!(fault, "the bridge is broken"),
            (true, None) => tracing::info!("the bridge works again"),
            (true, Some(_)) => {}
        }
        send(agent, &Refusal::of_bridge(server.namespace(), fault)).await;
    }
}

/// Lists a refusal, or ends it. A failure is only logged, because refusals are repeated and expire.
pub(super) async fn send(agent: &Client, refusal: &Refusal) {
    let body = serde_json::to_vec(refusal).unwrap_or_default();
    let headers = [("content-type", "application/json".to_owned())];
    let sent = agent.send(Method::POST, "/v1/refusals", &headers, body.into()).await;
    if let Err(failure) = sent.and_then(|response| response.success()) {
        let (object, error) = (&refusal.object, failure.message);
        tracing::debug!(object, error, "cannot report a refusal");
    }
}
