//! One node of chitchat: `chitchat-node ADDRESS SEED`.
//!
//! It gossips each input line as the value of its own key, and prints the round number of each value that it
//! receives: 12 for `round-00000012-…`.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result};
use chitchat::transport::UdpTransport;
use chitchat::{ChitchatConfig, ChitchatId, FailureDetectorConfig, ProtocolVersion};
use tokio::io::{AsyncBufReadExt as _, BufReader};

/// A tenth of chitchat's usual interval, because the benchmark measures latency.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(100);
const KEY: &str = "message";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    let address: SocketAddr = arguments.next().context("no address")?.parse()?;
    let seed = arguments.next().context("no seed")?;
    let config = ChitchatConfig {
        chitchat_id: ChitchatId::new(address.to_string(), 1, address),
        cluster_id: "bench".to_owned(),
        gossip_interval: GOSSIP_INTERVAL,
        listen_addr: address,
        seed_nodes: vec![seed],
        failure_detector_config: FailureDetectorConfig::default(),
        marked_for_deletion_grace_period: Duration::from_secs(3_600),
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    };
    let node = chitchat::spawn_chitchat(config, Vec::new(), &UdpTransport).await?;
    let subscribe = |chitchat: &mut chitchat::Chitchat| {
        let print = |event: chitchat::KeyChangeEvent<'_>| {
            if let Some(Ok(number)) = event.value.get(6..14).map(str::parse::<usize>) {
                println!("{number}");
            }
        };
        chitchat.subscribe_event(KEY, print).forever();
    };
    node.with_chitchat(subscribe).await;
    println!("ready");
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        node.with_chitchat(|chitchat| chitchat.self_node_state().set(KEY, &line)).await;
    }
    Ok(())
}
