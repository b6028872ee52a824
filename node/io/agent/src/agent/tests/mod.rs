//! Agents in one process: real sockets, real disk, no other process.

mod drain;
mod epochs;
mod faults;
mod fleet;
mod newer_formats;
mod retention;
mod timers;

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_coordinator::Coordinator;
use cairn_coordinator::embedded::Embedded;
use cairn_gossip::{ChannelRecord, Level};
use cairn_runtime::live::{Caller, EvalRequest, InputValue, RollRequest};

use super::interface::event::Request;
use super::{AddBundleError, AgentHandle, ProposeError, StartError};
use fleet::{Bundle, CHANNEL, Fleet, await_active, config, consumer, event, next};

fn bonus(agent: &AgentHandle) -> String {
    let live = agent.live(CHANNEL).unwrap();
    match live.param("bonus", live.default_scope()).unwrap().value {
        cairn_types::value::ParamValue::One(value) => value.to_string(),
        list => panic!("not a single value: {list}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_reach_every_consumer_once_in_order() {
    let fleet = Fleet::start(3).await;
    let mut consumers = Vec::new();
    for agent in &fleet.agents {
        consumers.push(consumer(agent, "game").await);
    }
    for index in 0..30 {
        let agent = &fleet.agents[index % 3];
        let published = agent.publish_event(event("spawn", &index.to_string())).await.unwrap();
        assert!(!published.is_retry);
    }
    for consumer in &mut consumers {
        let mut per_origin: BTreeMap<_, Vec<u64>> = BTreeMap::new();
        for _ in 0..30 {
            let delivery = next(consumer).await;
            per_origin.entry(delivery.dot.stream).or_default().push(delivery.dot.seq);
        }
        assert_eq!(per_origin.len(), 3);
        for seqs in per_origin.values() {
            assert_eq!(*seqs, (1..=10).collect::<Vec<_>>());
        }
        assert!(consumer.try_recv().is_none());
    }
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicated_publish_retry_returns_original_id() {
    let fleet = Fleet::start(2).await;
    let agent = &fleet.agents[0];
    let mut first = event("spawn", "dragon");
    first.idempotency = Some("spawn-7".to_owned());
    first.level = Level::Replicated { count: 1 };
    let published = agent.publish_event(first.clone()).await.unwrap();
    let retried = agent.publish_event(first).await.unwrap();
    assert_eq!(retried.dot, published.dot);
    assert!(retried.is_retry && !published.is_retry);
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_cursor_survives_restart() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let mut session = consumer(&agent, "game").await;
    for index in 0..4 {
        agent.publish_event(event("spawn", &index.to_string())).await.unwrap();
    }
    let mut deliveries = Vec::new();
    for _ in 0..4 {
        deliveries.push(next(&mut session).await);
    }
    agent.ack("game", deliveries[1].cursor.clone(), None, Default::default()).await.unwrap();
    agent.shutdown().await;
    assert!(session.recv().await.is_none());

    let agent = fleet.start_one(0).await;
    let mut session = consumer(&agent, "game").await;
    assert_eq!(next(&mut session).await.event.payload, "2");
    assert_eq!(next(&mut session).await.event.payload, "3");
    // A cursor supplied by the client overrides the stored cursor.
    let request = cairn_core::Subscription {
        name: "game".to_owned(),
        cursor: Some(deliveries[2].cursor.clone()),
        ..Default::default()
    };
    let mut session = agent.consume(request).await.unwrap();
    assert_eq!(next(&mut session).await.event.payload, "3");
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bundle_activates_everywhere_and_rolls_back_without_download() {
    let fleet = Fleet::start(3).await;
    let (v1, v2) = (Bundle::new(&fleet.keys, "1.0.0", 1), Bundle::new(&fleet.keys, "1.1.0", 2));
    let stored = v1.publish(&fleet.agents[0]).await;
    assert!(!stored.already);
    assert!(v1.publish(&fleet.agents[1]).await.already);
    assert_eq!(fleet.roll_out(&fleet.agents[0], &v1).await, 1);
    for agent in &fleet.agents {
        await_active(agent, 1).await;
        assert_eq!(bonus(agent), "1");
    }
    v2.publish(&fleet.agents[1]).await;
    fleet.roll_out(&fleet.agents[2], &v2).await;
    for agent in &fleet.agents {
        await_active(agent, 2).await;
        assert_eq!(bonus(agent), "2");
    }
    let etag = fleet.agents[0].live(CHANNEL).unwrap().etag();
    // A rollback is a new generation that names the old bundle.
    fleet.roll_out(&fleet.agents[2], &v1).await;
    for agent in &fleet.agents {
        await_active(agent, 3).await;
        assert_eq!(bonus(agent), "1");
        assert_ne!(agent.live(CHANNEL).unwrap().etag(), etag);
    }
    let status = fleet.agents[1].status().await.unwrap();
    assert_eq!(status.channels[0].active_generation, 3);
    assert_eq!(status.channels[0].staged, ["1.0.0", "1.1.0"]);
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_active_generation_of_peers() {
    let fleet = Fleet::start(3).await;
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 1);
    bundle.publish(&fleet.agents[0]).await;
    fleet.roll_out(&fleet.agents[1], &bundle).await;
    let observer = &fleet.agents[2];
    let all_active = async {
        loop {
            let status = observer.status().await.unwrap();
            let active = |member: &cairn_types::status::MemberStatus| {
                member.channels.iter().any(|channel| channel.active_generation == 1)
            };
            if status.members.len() == 2 && status.members.iter().all(active) {
                return status;
            }
            // Member updates have no notification, so poll as the CLI does.
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
        }
    };
    let status = tokio::time::timeout(fleet::TIMEOUT, all_active).await.unwrap();
    let mut names: Vec<_> =
        status.members.iter().filter_map(|member| member.name.as_deref()).collect();
    names.sort_unstable();
    assert_eq!(names, ["node-0", "node-1"]);
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_joins_through_coordinator_registry() {
    let mut fleet = Fleet::start(1).await;
    let dir = fleet.dir.path().join("node-1");
    // Without seeds, the first node can only be discovered through the coordinator.
    let config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[]);
    fleet.agents.push(super::start(config).await.unwrap());
    let mut session = consumer(&fleet.agents[1], "game").await;
    fleet.agents[0].publish_event(event("spawn", "dragon")).await.unwrap();
    assert_eq!(next(&mut session).await.event.payload, "dragon");
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_returns_one_result_per_request() {
    let fleet = Fleet::start(1).await;
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 1);
    bundle.publish(&fleet.agents[0]).await;
    fleet.roll_out(&fleet.agents[0], &bundle).await;
    await_active(&fleet.agents[0], 1).await;
    let live = fleet.agents[0].live(CHANNEL).unwrap();
    let request = |level: &str, zone: &str| EvalRequest {
        trigger: Some("boss_kill".to_owned()),
        context: BTreeMap::from([
            ("level".to_owned(), InputValue::Number(level.to_owned())),
            ("zone".to_owned(), InputValue::Text(zone.to_owned())),
        ]),
        seed: 7,
        ..EvalRequest::default()
    };
    let mut missing = request("50", "crypt");
    missing.context.remove("level");
    let results = live.evaluate(&[
        request("50", "crypt"),
        request("5", "crypt"),
        request("500", "crypt"),
        request("50", "cript"),
        missing,
        EvalRequest { trigger: Some("bos_kill".to_owned()), ..EvalRequest::default() },
        EvalRequest { rule: Some("drop".to_owned()), trigger: None, ..request("50", "crypt") },
    ]);
    let first = results[0].as_ref().unwrap();
    assert_eq!(first.fired, ["drop"]);
    assert_eq!(first.outcomes[0].loot.len(), 2);
    assert!(results[1].as_ref().unwrap().fired.is_empty());
    let codes: Vec<_> =
        results[2..6].iter().map(|result| result.as_ref().unwrap_err().code()).collect();
    assert_eq!(codes, ["out-of-range", "bad-value", "missing-field", "unknown-trigger"]);
    let unknown = results[5].as_ref().unwrap_err();
    assert!(unknown.hint().unwrap().contains("boss_kill"));
    assert_eq!(results[6].as_ref().unwrap(), first);

    let roll = |inputs| {
        live.roll(Caller::Game, &RollRequest { table: "chest".to_owned(), count: 50, inputs })
    };
    assert!(roll(request("5", "crypt")).unwrap().loot.iter().all(|drop| drop.item == "gold"));
    assert!(roll(request("50", "crypt")).unwrap().loot.iter().any(|drop| drop.item == "crown"));
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_restart_serves_last_known_good() {
    let mut fleet = Fleet::start(1).await;
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    let agent = fleet.agents.remove(0);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    await_active(&agent, 1).await;
    agent.shutdown().await;

    // Restart with an empty coordinator and no peers.
    let empty: Arc<dyn Coordinator> = Embedded::in_memory();
    let dir = fleet.dir.path().join("node-0");
    let agent = super::start(config(&fleet.keys, &dir, empty, &[])).await.unwrap();
    // The version is live as soon as `start` returns.
    assert_eq!(agent.live(CHANNEL).unwrap().version(), "1.0.0");
    assert_eq!(bonus(&agent), "3");
    assert!(agent.readiness().await.unwrap().ready);
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn live_version_is_retained_after_failed_rollouts() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let live = Bundle::new(&fleet.keys, "1.0.0", 3);
    live.publish(&agent).await;
    fleet.roll_out(&agent, &live).await;
    await_active(&agent, 1).await;
    // Fill the directive chain with a rejected version, and publish more bundles than are retained, so that
    // nothing else references the live version.
    let mut program = Bundle::program(4);
    program.dialect += 1;
    let rejected = Bundle::from_program(&fleet.keys, &program, "1.1.0", 1);
    rejected.publish(&agent).await;
    for _ in 0..cairn_gossip::directive::CHAIN_MAX {
        fleet.roll_out(&agent, &rejected).await;
    }
    let sample = format!("cairn_version_rejected{{channel=\"{CHANNEL}\"}} 1\n");
    let exported = async {
        while !agent.scrape().await.encode().contains(&sample) {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(fleet::TIMEOUT, exported).await.expect("the rejection is not exported");
    for newer in 0..20 {
        let version = format!("2.{newer}.0");
        // Use increasing timestamps, because retention breaks ties in favor of the higher digest.
        let published_ms = 2 + u64::from(newer);
        Bundle::published_at(&fleet.keys, &version, newer, published_ms).publish(&agent).await;
    }
    agent.shutdown().await;

    for _ in 0..2 {
        let agent = fleet.start_one(0).await;
        assert_eq!(agent.live(CHANNEL).map(|live| live.version().to_owned()).unwrap(), "1.0.0");
        assert_eq!(bonus(&agent), "3");
        agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn last_version_readable_by_older_sdks_is_retained() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let first = Bundle::new(&fleet.keys, "1.0.0", 3);
    first.publish(&agent).await;
    fleet.roll_out(&agent, &first).await;
    await_active(&agent, 1).await;
    // Roll out enough versions in the newest image format that nothing else references the first version.
    for newer in 0..20 {
        let mut program = Bundle::program(newer);
        program.tables[0].id = Some("game:chest".to_owned());
        let (version, published_ms) = (format!("2.{newer}.0"), 2 + u64::from(newer));
        let bundle = Bundle::from_program(&fleet.keys, &program, &version, published_ms);
        bundle.publish(&agent).await;
        let generation = fleet.roll_out(&agent, &bundle).await;
        await_active(&agent, generation).await;
    }
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    let retained = std::fs::read_dir(state.join("bundles")).unwrap().count();
    assert!(retained < 21, "no bundle was garbage-collected");
    for _ in 0..2 {
        let record = std::fs::read(cairn_sdk::live::record_path(&state, CHANNEL)).unwrap();
        let record = cairn_sdk::live::LiveRecord::decode(&record).unwrap();
        assert_eq!(record.version, "1.0.0");
        let image = cairn_sdk::live::image_path(&state, &record.image);
        assert!(image.exists(), "a starting game would have no image to map");
        fleet.start_one(0).await.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_images_and_machine_code_are_rebuilt() {
    let mut fleet = Fleet::start(1).await;
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 3);
    let agent = fleet.agents.remove(0);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    await_active(&agent, 1).await;
    agent.shutdown().await;

    let state = fleet.dir.path().join("node-0");
    let code = state.join("code").join(cairn_sdk::Engine::key());
    for folder in [state.join("images"), code] {
        for entry in std::fs::read_dir(folder).unwrap() {
            let path = entry.unwrap().path();
            let mut bytes = std::fs::read(&path).unwrap();
            let middle = bytes.len() / 2;
            bytes[middle] ^= 1;
            std::fs::write(&path, bytes).unwrap();
        }
        let agent = fleet.start_one(0).await;
        await_active(&agent, 1).await;
        assert_eq!(bonus(&agent), "3");
        agent.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_joins_threads_and_startup_removes_partial_code() {
    let mut fleet = Fleet::start(1).await;
    for round in 0..6 {
        let agent = fleet.agents.remove(0);
        let bundle = Bundle::new(&fleet.keys, &format!("1.{round}.0"), round);
        bundle.publish(&agent).await;
        fleet.roll_out(&agent, &bundle).await;
        // Staging is running or about to start.
        tokio::time::sleep(std::time::Duration::from_millis(u64::from(round) * 3)).await;
        agent.shutdown().await;
        let code = fleet.dir.path().join("node-0/code").join(cairn_sdk::Engine::key());
        std::fs::create_dir_all(code.join("part-of-a-crash")).unwrap();
        // A leftover thread would still hold the state directory's lock.
        let agent = fleet.start_one(0).await;
        assert!(!code.join("part-of-a-crash").exists());
        fleet.agents.push(agent);
    }
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn sdk_reads_active_version_from_files() {
    let fleet = Fleet::start(1).await;
    let (v1, v2) = (Bundle::new(&fleet.keys, "1.0.0", 1), Bundle::new(&fleet.keys, "1.1.0", 2));
    let agent = &fleet.agents[0];
    v1.publish(agent).await;
    fleet.roll_out(agent, &v1).await;
    await_active(agent, 1).await;
    let state = fleet.dir.path().join("node-0");
    let mut reader = cairn_sdk::Reader::open(&state, CHANNEL).unwrap();
    assert_eq!(reader.pin().version, "1.0.0");
    assert!(!reader.tick().unwrap());
    v2.publish(agent).await;
    fleet.roll_out(agent, &v2).await;
    await_active(agent, 2).await;
    // The reader loads the new version on a background thread.
    let ticks = async {
        while !reader.tick().unwrap() {
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(fleet::TIMEOUT, ticks).await.expect("the game stays on the old version");
    assert_eq!(reader.pin().generation, 2);
    let engine = cairn_sdk::Engine::new().unwrap();
    cairn_sdk::Code::open(&engine, &state, &reader.pin()).unwrap();
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_are_immutable_and_generations_sequential() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let (bundle, other) =
        (Bundle::new(&fleet.keys, "1.0.0", 1), Bundle::new(&fleet.keys, "1.0.0", 9));
    bundle.publish(agent).await;
    let refused = agent.add_bundle(other.head.clone(), other.envelope.clone(), other.blobs.clone());
    assert!(matches!(refused.await, Err(AddBundleError::VersionExists { .. })));
    let refused = agent.add_bundle(bundle.head.clone(), bundle.envelope.clone(), Vec::new());
    assert!(matches!(refused.await, Err(AddBundleError::MissingFragment { .. })));
    let refused = agent.add_bundle(other.head, bundle.envelope.clone(), bundle.blobs.clone());
    assert!(matches!(refused.await, Err(AddBundleError::Rejected { .. })));

    fleet.roll_out(agent, &bundle).await;
    let record = agent.channel_record(CHANNEL).await.unwrap().unwrap();
    let newest = record.newest().unwrap().clone();
    let stale = agent.propose(newest.clone(), 0).await;
    assert!(matches!(stale, Err(ProposeError::Conflict { actual: 1, .. })), "{stale:?}");
    let mut forged = newest;
    forged.signature.0[0] ^= 1;
    assert!(matches!(agent.propose(forged, 0).await, Err(ProposeError::Refused { .. })));
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn version_stays_immutable_after_coordinator_data_loss() {
    let mut fleet = Fleet::start(1).await;
    let agent = fleet.agents.remove(0);
    let first = Bundle::new(&fleet.keys, "1.0.0", 3);
    first.publish(&agent).await;
    fleet.roll_out(&agent, &first).await;
    await_active(&agent, 1).await;
    // Publish enough versions to push the first out of the retention window.
    for newer in 0..20 {
        let version = format!("2.{newer}.0");
        let published_ms = 2 + u64::from(newer);
        Bundle::published_at(&fleet.keys, &version, newer, published_ms).publish(&agent).await;
    }
    agent.shutdown().await;

    let empty: Arc<dyn Coordinator> = Embedded::in_memory();
    let dir = fleet.dir.path().join("node-0");
    let agent = super::start(config(&fleet.keys, &dir, empty, &[])).await.unwrap();
    for (version, existing) in [("1.0.0", Some(first.head.bundle.digest)), ("2.19.0", None)] {
        let other = Bundle::published_at(&fleet.keys, version, 49, 100);
        let refused = agent.add_bundle(other.head, other.envelope, other.blobs).await.unwrap_err();
        let AddBundleError::VersionExists { existing: known, .. } = &refused else {
            panic!("{refused}");
        };
        assert!(existing.is_none_or(|existing| existing == *known), "{refused}");
    }
    // Identical content is accepted, and registered with the coordinator again.
    assert_eq!(first.publish(&agent).await.digest, first.head.bundle.digest);
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn channel_record_is_restored_to_empty_coordinator() {
    let mut fleet = Fleet::start(1).await;
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 1);
    let agent = fleet.agents.remove(0);
    bundle.publish(&agent).await;
    fleet.roll_out(&agent, &bundle).await;
    let record = agent.channel_record(CHANNEL).await.unwrap().unwrap();
    agent.shutdown().await;

    fleet.coordinator = Embedded::in_memory();
    let agent = fleet.start_one(0).await;
    fleet.await_record(&record).await;
    assert_eq!(fleet.roll_out(&agent, &bundle).await, 2);
    agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn proposal_is_acknowledged_only_once_durable() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let (v1, v2) = (Bundle::new(&fleet.keys, "1.0.0", 1), Bundle::new(&fleet.keys, "1.1.0", 2));
    v1.publish(agent).await;
    v2.publish(agent).await;
    fleet.roll_out(agent, &v2).await;
    let mut current = agent.channel_record(CHANNEL).await.unwrap().unwrap();
    for round in 0..32 {
        let (rollback, _) = fleet.directive(Some(&current), &v1, true);
        let next = ChannelRecord::following(Some(&current), rollback);
        let propose = |record: ChannelRecord| {
            let (reply, response) = tokio::sync::oneshot::channel();
            let (channel, trace) = (CHANNEL.to_owned(), None);
            (Request::Propose { record, channel, trace, reply }, response)
        };
        // The lower generation, handled while the higher is being written, must not acknowledge the higher.
        let (higher, durable) = propose(next.clone());
        let (lower, repeated) = propose(current.clone());
        let (higher, lower) = tokio::join!(agent.send(higher), agent.send(lower));
        higher.unwrap();
        lower.unwrap();
        durable.await.unwrap().unwrap();
        let found = agent.channel_record(CHANNEL).await.unwrap().unwrap();
        assert_eq!(found, next, "round {round}");
        assert_eq!(repeated.await.unwrap(), Ok(()));
        current = next;
    }
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn proposal_that_loses_tie_returns_conflict() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let (v1, v2) = (Bundle::new(&fleet.keys, "1.0.0", 1), Bundle::new(&fleet.keys, "1.1.0", 2));
    v1.publish(agent).await;
    v2.publish(agent).await;
    fleet.roll_out(agent, &v2).await;
    let first = agent.channel_record(CHANNEL).await.unwrap();
    let (loser, expected) = fleet.directive(first.as_ref(), &v2, false);
    let (winner, _) = fleet.directive(first.as_ref(), &v1, true);
    let loser = ChannelRecord::following(first.as_ref(), loser);
    assert_eq!(agent.propose(winner, expected).await, Ok(2));
    let (reply, response) = tokio::sync::oneshot::channel();
    let (channel, trace) = (CHANNEL.to_owned(), None);
    agent.send(Request::Propose { record: loser, channel, trace, reply }).await.unwrap();
    let conflict = ProposeError::Conflict { channel: CHANNEL.to_owned(), expected: 1, actual: 2 };
    assert_eq!(response.await.unwrap(), Err(conflict));
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn tie_winner_replaces_loser_in_coordinator() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let (v1, v2) = (Bundle::new(&fleet.keys, "1.0.0", 1), Bundle::new(&fleet.keys, "1.1.0", 2));
    v1.publish(agent).await;
    v2.publish(agent).await;
    fleet.roll_out(agent, &v2).await;
    let first = agent.channel_record(CHANNEL).await.unwrap().unwrap();
    // A break-glass rollback races with a rollout that reaches the coordinator.
    let (rollback, expected) = fleet.directive(Some(&first), &v1, true);
    assert_eq!(agent.propose(rollback, expected).await, Ok(2));
    let winner = agent.channel_record(CHANNEL).await.unwrap().unwrap();
    fleet.await_record(&winner).await;
    let (loser, _) = fleet.directive(Some(&first), &v2, false);
    let (_, revision) = fleet.coordinator.channel(CHANNEL).await.unwrap().unwrap();
    let loser = ChannelRecord::following(Some(&first), loser);
    fleet.coordinator.propose(CHANNEL, Some(revision), loser).await.unwrap();

    fleet.await_record(&winner).await;
    assert_eq!(fleet.roll_out(agent, &v2).await, 3);
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_record_in_coordinator_is_replaced() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 1);
    bundle.publish(agent).await;
    fleet.roll_out(agent, &bundle).await;
    let record = agent.channel_record(CHANNEL).await.unwrap().unwrap();
    let (mut forged, _) = fleet.directive(Some(&record), &bundle, true);
    forged.signature.0[0] ^= 1;
    let (_, revision) = fleet.coordinator.channel(CHANNEL).await.unwrap().unwrap();
    let forged = ChannelRecord::following(Some(&record), forged);
    fleet.coordinator.propose(CHANNEL, Some(revision), forged).await.unwrap();

    fleet.await_record(&record).await;
    assert_eq!(fleet.roll_out(agent, &bundle).await, 2);
    fleet.shutdown().await;
}

/// The newest directive is validly signed and has a higher generation, but its predecessors are missing. No
/// replica accepts such a record, so it must be replaced, and never be the base of a proposal.
#[tokio::test(flavor = "multi_thread")]
async fn truncated_record_in_coordinator_is_replaced() {
    let fleet = Fleet::start(1).await;
    let agent = &fleet.agents[0];
    let bundle = Bundle::new(&fleet.keys, "1.0.0", 1);
    bundle.publish(agent).await;
    fleet.roll_out(agent, &bundle).await;
    let record = agent.channel_record(CHANNEL).await.unwrap().unwrap();
    let (next, _) = fleet.directive(Some(&record), &bundle, false);
    let (_, revision) = fleet.coordinator.channel(CHANNEL).await.unwrap().unwrap();
    let truncated = ChannelRecord { chain: vec![next] };
    fleet.coordinator.propose(CHANNEL, Some(revision), truncated).await.unwrap();

    fleet.await_record(&record).await;
    assert_eq!(fleet.roll_out(agent, &bundle).await, 2);
    fleet.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn non_loopback_gossip_requires_cluster_key() {
    let fleet = Fleet::start(0).await;
    let dir = fleet.dir.path().join("open");
    let mut config = config(&fleet.keys, &dir, fleet.coordinator.clone(), &[]);
    config.gossip_listen = "0.0.0.0:0".parse().unwrap();
    let error = super::start(config).await.err().unwrap();
    assert!(matches!(error, StartError::NoSecret { .. }));
    assert!(error.hint().unwrap().contains("cluster.key"));
    // Startup fails before the state directory is created.
    assert!(!dir.exists());
}

#[test]
fn channels_that_share_a_live_file_are_refused() {
    let check = |other: &str| super::check_channels(&["arena/eu_prod".into(), other.into()]);
    assert!(check("arena/eu_prod").is_ok() && check("arena/eu-prod").is_ok());
    let error = check("arena_eu/prod").unwrap_err().to_string();
    assert!(error.contains("arena/eu_prod") && error.contains("arena_eu/prod"), "{error}");
}
