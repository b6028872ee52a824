//! The etcd coordinator on a real etcd: the conformance suite, outages, data loss and invalid values.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use cairn_coordinator::etcd::{Etcd, EtcdConfig};
use cairn_coordinator::{
    Coordinator, CoordinatorError, Leadership, NodeRecord, Registered, WatchEvent,
};
use cairn_fixtures::proxy::Proxy;
use cairn_gossip::NodeId;
use cairn_harness::slot;
use cairn_tests::conformance::{generation_of, record, suite, until, version, with_timeout};
use cairn_tests::etcd::EtcdServer;
use etcd_client::Permission;
use futures::StreamExt;
use futures::stream::BoxStream;
use tokio::time::timeout;

const CHANNEL: &str = "hunt/prod";

fn connect(endpoint: String, prefix: &str) -> Arc<Etcd> {
    let config = EtcdConfig { prefix: prefix.to_owned(), ..EtcdConfig::new(vec![endpoint]) };
    Etcd::new(config).expect("valid settings")
}

fn generation(event: &WatchEvent) -> Option<u64> {
    match event {
        WatchEvent::Channel { record, .. } => Some(generation_of(record)),
        _ => None,
    }
}

async fn until_generation(watch: &mut BoxStream<'static, WatchEvent>, expected: u64) {
    until(watch, &format!("generation {expected}"), |event| {
        (generation(&event) == Some(expected)).then_some(())
    })
    .await;
}

async fn until_event(
    watch: &mut BoxStream<'static, WatchEvent>,
    label: &str,
    expected: WatchEvent,
) {
    until(watch, label, |event| (event == expected).then_some(())).await;
}

async fn until_unreachable(watch: &mut BoxStream<'static, WatchEvent>) {
    until(watch, "unreachable", |event| {
        matches!(event, WatchEvent::Unreachable { .. }).then_some(())
    })
    .await;
}

fn leader_term(event: Leadership) -> Option<u64> {
    match event {
        Leadership::Leader { term } => Some(term),
        _ => None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn passes_conformance_suite() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    suite(&|space| connect(server.endpoint(), &format!("/suite/{space}"))).await;
    Ok(())
}

/// The fleet's identity is read as a pair, so a stray key must not hide either half.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn pair_of_keys_is_read_whatever_lies_between() -> Result<()> {
    let server = EtcdServer::start().await?;
    let archive = connect(server.endpoint(), "/pair").archive().expect("etcd has an archive");
    let (all, pair) = (["a", "b", "c", "d", "d/"], ["a", "d"]);
    for subset in 0..1_u32 << all.len() {
        let write = |(bit, key): (usize, &'static str)| {
            (key.to_owned(), (subset >> bit & 1 == 1).then(|| key.into()))
        };
        let writes: Vec<_> = all.into_iter().enumerate().map(write).collect();
        archive.write(&writes).await?;
        let stored = writes.into_iter().filter_map(|(key, value)| Some((key, value?)));
        let expected: Vec<_> = stored.filter(|(key, _)| pair.contains(&key.as_str())).collect();
        assert_eq!(archive.get_pair(pair).await?, expected);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn watch_survives_etcd_restart() -> Result<()> {
    let _slot = slot::take();
    let mut server = EtcdServer::start().await?;
    let store = connect(server.endpoint(), "/cairn");
    let first = store.propose(CHANNEL, None, record(1, "x")).await?;
    let mut watch = store.watch();
    until_generation(&mut watch, 1).await;
    until_event(&mut watch, "initial sync", WatchEvent::Synced { restored: false }).await;

    server.stop().await?;
    until_unreachable(&mut watch).await;
    let started = Instant::now();
    let offline = store.propose(CHANNEL, Some(first), record(2, "x")).await;
    assert!(matches!(offline, Err(CoordinatorError::Unreachable { .. })), "{offline:?}");
    assert!(started.elapsed() < Duration::from_secs(9), "{:?}", started.elapsed());

    server.start_again().await?;
    until_event(&mut watch, "reachable", WatchEvent::Reachable).await;
    // Nothing changed, so no event is repeated.
    let next = with_timeout("resync", watch.next()).await;
    assert_eq!(next, Some(WatchEvent::Synced { restored: false }));
    let second = store.propose(CHANNEL, Some(first), record(2, "x")).await?;
    until_generation(&mut watch, 2).await;
    assert_ne!(first, second);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn watch_survives_compaction_while_disconnected() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let proxy = Proxy::start(server.address(), 7).await?;
    let store = connect(server.endpoint(), "/cairn");
    let proxied = connect(format!("http://{}", proxy.address()), "/cairn");
    let mut revision = store.propose(CHANNEL, None, record(1, "x")).await?;
    let mut watch = proxied.watch();
    until_generation(&mut watch, 1).await;

    proxy.pause();
    proxy.cut_all();
    until_unreachable(&mut watch).await;
    for generation in 2..=30 {
        revision = store.propose(CHANNEL, Some(revision), record(generation, "x")).await?;
    }
    store.register_version(version("hunt", "1.0.0", b"a")).await?;
    server.compact().await?;
    proxy.resume();
    until_event(&mut watch, "reachable", WatchEvent::Reachable).await;
    until_generation(&mut watch, 30).await;
    until_event(&mut watch, "the version", WatchEvent::Version(version("hunt", "1.0.0", b"a")))
        .await;
    until_event(&mut watch, "resync", WatchEvent::Synced { restored: false }).await;
    store.propose(CHANNEL, Some(revision), record(31, "x")).await?;
    until_generation(&mut watch, 31).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn data_loss_is_detected_and_records_can_be_rewritten() -> Result<()> {
    let _slot = slot::take();
    let mut server = EtcdServer::start().await?;
    let store = connect(server.endpoint(), "/cairn");
    let mut revision = None;
    for generation in 1..=5 {
        revision = Some(store.propose(CHANNEL, revision, record(generation, "x")).await?);
    }
    let mut watch = store.watch();
    until_generation(&mut watch, 5).await;
    server.restart_empty().await?;
    until_event(&mut watch, "gone", WatchEvent::ChannelGone { channel: CHANNEL.to_owned() }).await;
    until_event(&mut watch, "restore detected", WatchEvent::Synced { restored: true }).await;
    // The expected revision refers to lost content, so the compare-and-swap must fail.
    let stale = store.propose(CHANNEL, revision, record(6, "x")).await;
    assert!(matches!(stale, Err(CoordinatorError::Conflict { actual: None, .. })), "{stale:?}");
    store.propose(CHANNEL, None, record(5, "x")).await?;
    until_generation(&mut watch, 5).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn suspended_etcd_is_unreachable_in_bounded_time() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let store = connect(server.endpoint(), "/cairn");
    let first = store.propose(CHANNEL, None, record(1, "x")).await?;
    let mut watch = store.watch();
    until_generation(&mut watch, 1).await;
    let mut campaign = store.campaign("one".to_owned());
    until(&mut campaign, "elected", leader_term).await;

    server.freeze()?;
    let started = Instant::now();
    let frozen = store.propose(CHANNEL, Some(first), record(2, "x")).await;
    assert!(matches!(frozen, Err(CoordinatorError::Unreachable { .. })), "{frozen:?}");
    until_unreachable(&mut watch).await;
    until(&mut campaign, "lost", |event| match event {
        Leadership::Lost { .. } => Some(()),
        other => panic!("{other:?} on a frozen etcd"),
    })
    .await;
    // Allows 6 s until the next ping, and 2 s each for its response and the next attempt.
    assert!(started.elapsed() < Duration::from_secs(20), "{:?}", started.elapsed());

    server.thaw()?;
    until_event(&mut watch, "reachable", WatchEvent::Reachable).await;
    until(&mut campaign, "re-elected", leader_term).await;
    // The timed-out proposal may have been applied. A retry succeeds either way.
    let second = store.propose(CHANNEL, Some(first), record(2, "x")).await?;
    assert_eq!(store.channel(CHANNEL).await?, Some((record(2, "x"), second)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn corrupt_values_are_reported_and_skipped() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let store = connect(server.endpoint(), "/cairn");
    let mut raw = server.client().await?;
    let first = store.propose(CHANNEL, None, record(1, "x")).await?;
    raw.put("/cairn/v1/version/hunt/0.0.1", vec![0xff; 100], None).await?;
    raw.put("/cairn/v1/node/not-a-node", "?", None).await?;
    raw.put([b"/cairn/v1/channel/", &[0xff, 0xfe][..]].concat(), "?", None).await?;
    raw.put("/cairn/v1/channel/hunt/large", vec![1; 1_000_000], None).await?;
    let mut watch = store.watch();
    let mut corrupt = Vec::new();
    until(&mut watch, "initial sync", |event| match event {
        WatchEvent::Corrupt { key, reason } => {
            corrupt.push((key, reason));
            None
        }
        WatchEvent::Synced { .. } => Some(()),
        _ => None,
    })
    .await;
    let expected = [
        ("/cairn/v1/version/hunt/0.0.1", "format 255"),
        ("/cairn/v1/node/not-a-node", "not a Cairn key"),
        ("/cairn/v1/channel/", "not a Cairn key"),
        ("/cairn/v1/channel/hunt/large", "1000000 bytes, limit 65536"),
    ];
    assert_eq!(corrupt.len(), expected.len(), "{corrupt:?}");
    for ((key, reason), (expected_key, expected_reason)) in corrupt.iter().zip(expected) {
        assert!(
            key.starts_with(expected_key) && reason.contains(expected_reason),
            "{key}: {reason}"
        );
    }

    // A corrupted value is reported, its last valid value stays in effect, and a proposal repairs it.
    raw.put(format!("/cairn/v1/channel/{CHANNEL}"), "garbage", None).await?;
    let key = until(&mut watch, "corrupt", |event| match event {
        WatchEvent::Corrupt { key, .. } => Some(key),
        _ => None,
    })
    .await;
    assert_eq!(key, format!("/cairn/v1/channel/{CHANNEL}"));
    let stale = store.propose(CHANNEL, Some(first), record(2, "x")).await;
    assert!(matches!(stale, Err(CoordinatorError::Conflict { .. })), "{stale:?}");
    let Err(CoordinatorError::Corrupt { revision, .. }) = store.channel(CHANNEL).await else {
        panic!("a corrupt channel was read");
    };
    store.propose(CHANNEL, Some(revision), record(2, "x")).await?;
    until_generation(&mut watch, 2).await;
    assert_eq!(store.versions("hunt").await?, vec![]);
    assert_eq!(store.nodes().await?, vec![]);

    // A leader key that no controller wrote does not block elections.
    raw.put("/cairn/v1/leader", "nobody", None).await?;
    until(&mut store.campaign("one".to_owned()), "elected", leader_term).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn partitioned_leader_steps_down_before_successor_is_elected() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let proxy = Proxy::start(server.address(), 11).await?;
    let proxied = connect(format!("http://{}", proxy.address()), "/cairn");
    let store = connect(server.endpoint(), "/cairn");
    let mut isolated = proxied.campaign("cut".to_owned());
    let term = until(&mut isolated, "proxied node elected", leader_term).await;
    let mut other = store.campaign("other".to_owned());
    until(&mut other, "other node follows", |event| {
        matches!(event, Leadership::Follower { .. }).then_some(())
    })
    .await;
    let node =
        NodeRecord { id: NodeId([1; 16]), name: "cut".to_owned(), addr: "127.0.0.1:1".to_owned() };
    let _registration = proxied.register_node(node.clone()).await?;
    let mut watch = store.watch();
    until_event(&mut watch, "registered", WatchEvent::Node(node.clone())).await;

    // Drop traffic without closing connections, as when a machine dies.
    proxy.pause();
    let lost = async {
        until(&mut isolated, "lost", |event| {
            matches!(event, Leadership::Lost { .. }).then_some(())
        })
        .await;
        Instant::now()
    };
    let takes_over = async {
        let next = until(&mut other, "other node elected", leader_term).await;
        (Instant::now(), next)
    };
    let (stopped, (began, next)) = tokio::join!(lost, takes_over);
    assert!(stopped <= began, "two leaders for {:?}", stopped - began);
    assert!(next > term, "term {next} after {term}");
    until_event(&mut watch, "unregistered", WatchEvent::NodeGone { id: node.id }).await;

    proxy.resume();
    until(&mut isolated, "follows", |event| match event {
        Leadership::Follower { leader } => {
            assert_eq!(leader, "other");
            Some(())
        }
        _ => None,
    })
    .await;
    // The node re-registers automatically.
    until_event(&mut watch, "registered again", WatchEvent::Node(node)).await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn dead_endpoint_fails_no_request() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let port = cairn_harness::Port::reserve()?;
    let dead = format!("http://{}", port.address());
    let store = Etcd::new(EtcdConfig::new(vec![dead, server.endpoint()]))?;
    for patch in 0..30 {
        let record = version("hunt", &format!("1.0.{patch}"), b"a");
        assert_eq!(store.register_version(record).await?, Registered::Created);
    }
    assert_eq!(store.versions("hunt").await?.len(), 30);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn agent_needs_only_permissions_on_its_prefix() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let mut raw = server.client().await?;
    // As docs/install.md specifies.
    raw.role_add("cairn").await?;
    let permission = Permission::read_write("/cairn/").with_prefix();
    raw.role_grant_permission("cairn", permission).await?;
    for (user, role) in [("root", "root"), ("cairn", "cairn")] {
        raw.user_add(user, "secret", None).await?;
        if user == "root" {
            raw.role_add(role).await?;
        }
        raw.user_grant_role(user, role).await?;
    }
    raw.auth_enable().await?;
    let client = |prefix: &str| {
        Etcd::new(EtcdConfig {
            prefix: prefix.to_owned(),
            user: Some("cairn".to_owned()),
            password: Some("secret".to_owned().into()),
            ..EtcdConfig::new(vec![server.endpoint()])
        })
    };
    let store = client("/cairn")?;
    let mut watch = store.watch();
    let node = NodeRecord { id: NodeId([1; 16]), name: "a".to_owned(), addr: "a:1".to_owned() };
    let _registration = store.register_node(node.clone()).await?;
    until_event(&mut watch, "the node", WatchEvent::Node(node.clone())).await;
    assert_eq!(store.nodes().await?, [node]);
    store.register_version(version("hunt", "1.0.0", b"a")).await?;
    assert_eq!(store.versions("hunt").await?.len(), 1);
    store.propose(CHANNEL, None, record(1, "x")).await?;
    until_generation(&mut watch, 1).await;
    until(&mut store.campaign("one".to_owned()), "elected", leader_term).await;

    let elsewhere = client("/other")?.channel(CHANNEL).await;
    assert!(matches!(elsewhere, Err(CoordinatorError::Refused { .. })), "{elsewhere:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn missing_or_wrong_credentials_are_refused() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let mut raw = server.client().await?;
    raw.user_add("root", "secret", None).await?;
    raw.role_add("root").await?;
    raw.user_grant_role("root", "root").await?;
    raw.auth_enable().await?;
    let client = |user: Option<&str>, password: Option<&str>| {
        Etcd::new(EtcdConfig {
            user: user.map(str::to_owned),
            password: password.map(|password| password.to_owned().into()),
            ..EtcdConfig::new(vec![server.endpoint()])
        })
    };
    let good = client(Some("root"), Some("secret"))?;
    let mut watch = good.watch();
    good.propose(CHANNEL, None, record(1, "x")).await?;
    until_generation(&mut watch, 1).await;
    for refused in [client(None, None)?, client(Some("root"), Some("wrong"))?] {
        let result = refused.channel(CHANNEL).await;
        assert!(matches!(result, Err(CoordinatorError::Refused { .. })), "{result:?}");
        // A watch must report the failure too.
        until_unreachable(&mut refused.watch()).await;
    }
    // Agents start without etcd, so the settings are validated without connecting.
    let error = timeout(Duration::from_secs(1), async { client(Some("root"), None).err() }).await?;
    assert!(matches!(error, Some(CoordinatorError::Setting { .. })), "{error:?}");
    Ok(())
}
