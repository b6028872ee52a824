//! Event channels in a fleet of two releases.

use anyhow::Result;
use cairn_harness::{deadline, http};
use cairn_tests::fleet::CHANNEL;
use serde_json::json;

use super::cluster::{Cluster, Release};
use super::release::OLDEST;
use crate::control::fixture::{assert_contains, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: needs etcd and release 0.1.0"]
async fn an_event_with_a_channel_is_refused_while_older_agents_would_ignore_it() -> Result<()> {
    let _serial = deadline::lock();
    let mut cluster = Cluster::start(OLDEST).await?;
    cluster.restart(1, Release::Current).await?;
    let api = cluster.fleet.agents[1].api()?;
    let event = json!({"topic": "t", "channel": CHANNEL}).to_string();
    eventually(async || {
        let answer = http::send(api, "POST", "/v1/events", &[], event.clone()).await?;
        assert_contains(&answer.json()?.to_string(), &["agents-outdated", cluster.name(0)])
    })
    .await?;
    http::send(api, "POST", "/v1/events", &[], r#"{"topic": "t"}"#).await?.ok().map(drop)
}
