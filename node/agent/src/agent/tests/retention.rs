//! Event retention on a running agent.

use std::sync::{Arc, mpsc};
use std::time::{Duration, SystemTime};

use cairn_core::Gap;
use cairn_gossip::{Cursor, Epoch, Write};
use cairn_store::{Persist, StateDir, Store, TicketId, node_key};
use cairn_trust::identity::sign_epoch;
use cairn_types::status::LogStatus;

use super::fleet::{Fleet, PATIENCE, config, consumer, event, next};
use crate::agent::{AgentHandle, Consumer};

async fn starts(fleet: &Fleet, age_max: Duration) -> AgentHandle {
    let dir = fleet.dir.path().join("node");
    let mut config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[]);
    config.limits.log_age_max = age_max;
    crate::agent::start(config).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_that_was_away_for_too_long_is_told_and_goes_on() {
    let fleet = Fleet::start(0).await;
    let agent = starts(&fleet, Duration::from_millis(800)).await;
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

    // Also after a restart it is known what there was.
    let agent = starts(&fleet, Duration::from_secs(3_600)).await;
    let mut session = consumer(&agent, "game").await;
    assert_eq!(session.gap(), Some(Gap { events: Some(3) }));
    let again = agent.publish_event(first).await.unwrap();
    assert_eq!((again.dot, again.repeated), (published.dot, true));
    agent.publish_event(event("spawn", "3")).await.unwrap();
    let delivery = next(&mut session).await;
    assert_eq!(delivery.event.payload, "3");
    agent.ack("game", delivery.cursor, None).await.unwrap();
    assert_eq!(consumer(&agent, "game").await.gap(), None, "it is told once");
    assert!(agent.metrics().encode().contains("cairn_consumer_gaps_total 1\n"));
    agent.shutdown().await;
}

/// An agent whose fleet has forgotten everything of the first epochs, and a consumer of all that it has.
/// It seeks the others through the first agent.
async fn in_a_later_epoch(fleet: &Fleet, first: &AgentHandle) -> (AgentHandle, Consumer) {
    let path = fleet.dir.path().join("later");
    let dir = Arc::new(StateDir::open(&path).unwrap());
    let node = node_key::load_or_create(&dir).unwrap().node();
    let (store, _) = Store::open(dir, node, &|_, _| Ok(Vec::new())).unwrap();
    let (tell, done) = mpsc::channel();
    let writer = store.writer(move |group| drop(tell.send(group))).unwrap();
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

async fn log(agent: &AgentHandle, holds: impl Fn(&LogStatus) -> bool) {
    let until = async {
        while !holds(&agent.status().await.unwrap().log) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, until).await.expect("the log does not become so");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_new_host_took_before_it_heard_of_the_epoch_arrives_by_itself() {
    let mut fleet = Fleet::start(1).await;
    let fresh = fleet.agents.remove(0);
    fresh.publish_event(event("spawn", "early")).await.unwrap();
    let (later, mut all) = in_a_later_epoch(&fleet, &fresh).await;
    assert_eq!(next(&mut all).await.event.payload, "early");
    log(&fresh, |log| log.set_aside == 0).await;
    later.shutdown().await;
    fresh.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_an_agent_took_while_it_was_alone_for_days_waits_for_a_decision() {
    let mut fleet = Fleet::start(1).await;
    let alone = fleet.agents.remove(0);
    let published = alone.publish_event(event("spawn", "old")).await.unwrap();
    alone.shutdown().await;
    let alone = fleet.start_one(0).await;
    let (later, mut all) = in_a_later_epoch(&fleet, &alone).await;
    log(&alone, |log| log.set_aside == 1 && log.problem.is_some()).await;
    // It is counted a moment before it is written.
    let aside = loop {
        let aside = alone.aside().await.unwrap();
        if !aside.is_empty() {
            break aside;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!((aside.len(), aside[0].0), (1, published.dot));
    assert!(all.try_recv().is_none());
    assert_eq!(alone.publish_aside().await.unwrap(), 1);
    assert_eq!(next(&mut all).await.event.payload, "old");
    log(&alone, |log| log.set_aside == 0 && log.problem.is_none()).await;
    later.shutdown().await;
    alone.shutdown().await;
}
