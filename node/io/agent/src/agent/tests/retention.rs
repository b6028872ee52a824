//! Event retention on a running agent.

use std::sync::{Arc, mpsc};
use std::time::{Duration, SystemTime};

use cairn_core::Gap;
use cairn_gossip::{ChannelNames, Cursor, Epoch, Write};
use cairn_store::{Persist, StateDir, Store, TicketId, node_key};
use cairn_trust::identity::sign_epoch;
use cairn_types::status::LogStatus;

use super::fleet::{Fleet, TIMEOUT, config, consumer, event, next};
use crate::agent::{AgentHandle, Consumer, PublishEvent};

async fn start_agent(fleet: &Fleet, age_max: Duration) -> AgentHandle {
    let dir = fleet.dir.path().join("node");
    let mut config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[]);
    config.limits.log_age_max = age_max;
    crate::agent::start(config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_offline_past_retention_gets_gap_and_resumes() {
    let fleet = Fleet::start(0).await;
    let agent = start_agent(&fleet, Duration::from_millis(800)).await;
    drop(consumer(&agent, "game").await);
    let mut first = event("spawn", "0");
    first.idempotency = Some("spawn-0".to_owned());
    let published = agent.publish_event(first.clone()).await.unwrap();
    for index in 1..3 {
        agent.publish_event(event("spawn", &index.to_string())).await.unwrap();
    }
    let mut log = agent.status().await.unwrap().log;
    while log.events > 0 {
        tokio::time::sleep(Duration::from_millis(20)).await;
        log = agent.status().await.unwrap().log;
    }
    agent.shutdown().await;

    // The gap size and the idempotency key survive a restart.
    let agent = start_agent(&fleet, Duration::from_secs(3_600)).await;
    let mut session = consumer(&agent, "game").await;
    assert_eq!(session.gap(), Some(Gap { events: Some(3) }));
    let retried = agent.publish_event(first).await.unwrap();
    assert_eq!((retried.dot, retried.is_retry), (published.dot, true));
    agent.publish_event(event("spawn", "3")).await.unwrap();
    let delivery = next(&mut session).await;
    assert_eq!(delivery.event.payload, "3");
    agent.ack("game", delivery.cursor, None, Default::default()).await.unwrap();
    assert_eq!(consumer(&agent, "game").await.gap(), None, "the gap is reported once");
    assert!(agent.metrics().encode().contains("cairn_consumer_gaps_total 1\n"));
    agent.shutdown().await;
}

/// Starts an agent whose GC horizon is past the first epochs, with `first` as its seed. Returns the agent and
/// a consumer of its whole log.
async fn start_in_later_epoch(fleet: &Fleet, first: &AgentHandle) -> (AgentHandle, Consumer) {
    let path = fleet.dir.path().join("later");
    let dir = Arc::new(StateDir::open(&path).unwrap());
    let node = node_key::load_or_create(&dir).unwrap().node();
    let (store, _) = Store::open(dir, node, &|_, _| Ok(Vec::new())).unwrap();
    let (sender, done) = mpsc::channel();
    let writer = store.writer(move |group| drop(sender.send(group))).unwrap();
    let epoch = Epoch { number: 6, horizon: 2 };
    let notice = sign_epoch(epoch, 0, &fleet.keys.controller, SystemTime::now());
    let write = Write::Notice { kind: notice.kind, name: String::new(), notice };
    let ticket = TicketId::Shell(1);
    writer.persist(vec![Persist::new(ticket, vec![write], Vec::new())]).unwrap();
    done.recv().unwrap();
    writer.finish();
    drop(store);
    let config = config(&fleet.keys, &path, fleet.coordinator.clone(), &[first]);
    let agent = crate::agent::start(config).await.unwrap();
    let (name, cursor) = ("all".to_owned(), Some(Cursor::new()));
    let all = agent
        .consume(cairn_core::Subscription { name, cursor, ..Default::default() })
        .await
        .unwrap();
    (agent, all)
}

async fn await_log(agent: &AgentHandle, predicate: impl Fn(&LogStatus) -> bool) {
    let poll = async {
        while !predicate(&agent.status().await.unwrap().log) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, poll).await.expect("timed out waiting for the log status");
}

#[tokio::test(flavor = "multi_thread")]
async fn events_accepted_before_learning_epoch_are_republished() {
    let mut fleet = Fleet::start(1).await;
    let fresh = fleet.agents.remove(0);
    fresh.publish_event(event("spawn", "early")).await.unwrap();
    let (later, mut all) = start_in_later_epoch(&fleet, &fresh).await;
    assert_eq!(next(&mut all).await.event.payload, "early");
    await_log(&fresh, |log| log.set_aside == 0).await;
    later.shutdown().await;
    fresh.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_from_long_partition_stay_dead_lettered_until_republished() {
    let mut fleet = Fleet::start(1).await;
    let isolated = fleet.agents.remove(0);
    let for_all = PublishEvent { names: Some(ChannelNames::ALL), ..event("spawn", "old") };
    let published = isolated.publish_event(for_all).await.unwrap();
    isolated.shutdown().await;
    let isolated = fleet.start_one(0).await;
    let (later, mut all) = start_in_later_epoch(&fleet, &isolated).await;
    await_log(&isolated, |log| log.set_aside == 1 && log.problem.is_some()).await;
    // The count is updated shortly before the events are written.
    let dead_letters = loop {
        let dead_letters = isolated.dead_letters().await.unwrap();
        if !dead_letters.is_empty() {
            break dead_letters;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!((dead_letters.len(), dead_letters[0].0), (1, published.dot));
    assert!(all.try_recv().is_none());
    assert_eq!(isolated.republish_dead_letters().await.unwrap(), 1);
    let republished = next(&mut all).await.event;
    assert_eq!(republished.payload, "old");
    assert_eq!(republished.routing.names, ChannelNames::ALL, "it keeps its recipients");
    await_log(&isolated, |log| log.set_aside == 0 && log.problem.is_none()).await;
    later.shutdown().await;
    isolated.shutdown().await;
}
