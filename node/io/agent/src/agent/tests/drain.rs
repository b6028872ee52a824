//! Handover of an agent's own events during a graceful shutdown.

use cairn_types::status::MemberState;
use futures::future::join_all;

use super::super::AgentHandle;
use super::fleet::{self, Fleet, config, event};

/// Waits until the only other member is in this state.
async fn await_peer_state(agent: &AgentHandle, state: MemberState) {
    await_peers_state(agent, 1, state).await;
}

async fn await_peers_state(agent: &AgentHandle, count: usize, state: MemberState) {
    let seen = async {
        while agent.status().await.unwrap().members.iter().filter(|one| one.state == state).count()
            < count
        {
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
    let mut fleet = Fleet::start(0).await;
    let dir = fleet.dir.path().join("node-0");
    let mut config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[]);
    // On a busy machine, the transfer outlasts the default.
    config.limits.drain_timeout = Some(fleet::TIMEOUT);
    fleet.agents.push(super::super::start(config).await.unwrap());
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

/// The fleet is larger than a view, so that some agents learn of each other's stop only from statuses.
#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_that_stops_together_does_not_wait_for_the_timeout() {
    const AGENTS: usize = 12;
    let mut fleet = Fleet::start(0).await;
    for index in 0..AGENTS {
        let seeds = Vec::from_iter(fleet.agents.first());
        let dir = fleet.dir.path().join(format!("node-{index}"));
        let mut config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &seeds);
        config.limits.drain_timeout = Some(2 * fleet::TIMEOUT);
        fleet.agents.push(super::super::start(config).await.unwrap());
    }
    for agent in &fleet.agents {
        await_peers_state(agent, AGENTS - 1, MemberState::Up).await;
    }
    let published = fleet.agents.iter().map(|agent| agent.publish_event(event("spawn", "dragon")));
    assert!(join_all(published).await.iter().all(Result::is_ok));
    let stopped = join_all(fleet.agents.iter().cloned().map(AgentHandle::shutdown));
    tokio::time::timeout(fleet::TIMEOUT, stopped).await.unwrap();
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
