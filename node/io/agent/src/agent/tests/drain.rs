//! Handover of an agent's own events during a graceful shutdown.

use cairn_types::status::MemberState;
use futures::future::join_all;

use super::super::AgentHandle;
use super::fleet::{self, Fleet, config, event};

/// Waits until the only other member is in this state.
async fn await_peer_state(agent: &AgentHandle, state: MemberState) {
    let seen = async {
        while agent.status().await.unwrap().members.first().map(|one| one.state) != Some(state) {
            // Member updates have no notification, so poll.
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(fleet::TIMEOUT, seen).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_waits_for_peer_to_catch_up() {
    // Enough to need many sequential anti-entropy rounds.
    const EVENTS: u64 = 1_000;
    let fleet = Fleet::start(1).await;
    let (first, payload) = (fleet.agents[0].clone(), "x".repeat(8_000));
    let published = join_all((0..EVENTS).map(|_| first.publish_event(event("spawn", &payload))));
    assert!(published.await.iter().all(Result::is_ok));
    let second = fleet.start_one(1).await;
    await_peer_state(&first, MemberState::Up).await;
    first.clone().shutdown().await;
    assert_eq!(second.status().await.unwrap().delivered_count, EVENTS);
    assert_eq!(first.wait_stopped().await.reason, "shutdown requested");
    second.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn last_agent_reports_unreplicated_events() {
    let mut fleet = Fleet::start(2).await;
    let (last, other) = (fleet.agents.remove(0), fleet.agents.remove(0));
    await_peer_state(&last, MemberState::Up).await;
    await_peer_state(&other, MemberState::Up).await;
    other.shutdown().await;
    await_peer_state(&last, MemberState::Stopped).await;
    for payload in ["dragon", "lich"] {
        last.publish_event(event("spawn", payload)).await.unwrap();
    }
    last.clone().shutdown().await;
    let reason = last.wait_stopped().await.reason;
    assert_eq!(reason, "shutdown requested, with 2 events that no peer confirmed");
}

#[tokio::test(flavor = "multi_thread")]
async fn handover_times_out_when_seed_is_unreachable() {
    let fleet = Fleet::start(0).await;
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let dir = fleet.dir.path().join("node-0");
    let mut config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[]);
    config.seeds = vec![silent.local_addr().unwrap().into()];
    config.limits.drain_timeout = Some(std::time::Duration::from_millis(200));
    let agent = super::super::start(config).await.unwrap();
    agent.publish_event(event("spawn", "dragon")).await.unwrap();
    agent.clone().shutdown().await;
    let reason = agent.wait_stopped().await.reason;
    assert_eq!(reason, "shutdown requested, with 1 event that no peer confirmed");
}
