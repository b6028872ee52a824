//! Failures and restores of a real three-member etcd. Agents keep serving, no version number is rebound to
//! other content, and recovery is automatic.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use cairn_coordinator::etcd::{Etcd, EtcdConfig};
use cairn_coordinator::{Coordinator, CoordinatorError, Leadership, NodeRecord, WatchEvent};
use cairn_fixtures::proxy::Proxy;
use cairn_gossip::NodeId;
use cairn_harness::slot;
use cairn_tests::conformance::{generation_of, record, until, version, with_timeout};
use cairn_tests::etcd::EtcdServer;
use cairn_tests::fleet::{CHANNEL, Fleet};
use etcd_client::{Client, ConnectOptions, Permission};
use futures::StreamExt;
use futures::stream::BoxStream;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tokio::time::timeout;

use crate::BINARY;

type Watch = BoxStream<'static, WatchEvent>;

async fn until_generation(watch: &mut Watch, expected: u64) {
    until(watch, &format!("generation {expected}"), |event| match event {
        WatchEvent::Channel { record, .. } => (generation_of(&record) == expected).then_some(()),
        _ => None,
    })
    .await;
}

/// Waits until the watch reports etcd as unreachable, and returns the reason.
async fn until_unreachable(watch: &mut Watch) -> String {
    until(watch, "unreachable", |event| match event {
        WatchEvent::Unreachable { reason } => Some(reason),
        _ => None,
    })
    .await
}

async fn until_synced(watch: &mut Watch) {
    let synced = WatchEvent::Synced { restored: false };
    until(watch, "synced", |event| (event == synced).then_some(())).await;
}

/// Writes a rule set whose content depends on `coins`.
fn rules(fleet: &Fleet, coins: u32) -> Result<PathBuf> {
    let folder = fleet.path(format!("rules-{coins}"));
    std::fs::create_dir_all(&folder)?;
    let text = format!(
        r#"ruleset "treasure_hunt" {{
  dialect = 1
  context = "treasure_hunt@1"
}}
trigger "kill" {{
  fields = {{ level = int(1, 100) }}
}}
rule "pay" {{
  on = kill
  emit "pay" {{ coins = trigger.level + {coins} }}
}}
"#
    );
    std::fs::write(folder.join("all.rules.hcl"), text)?;
    Ok(folder)
}

/// Checks that publishing `rules` as `version` exits with `code`, and returns the standard error.
async fn publish_error(
    fleet: &Fleet,
    agent: usize,
    rules: &Path,
    version: &str,
    code: i32,
) -> Result<String> {
    fleet.cli(agent)?.arg("publish").arg(rules).stderr(code, &["--version", version]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn fleet_survives_etcd_leader_quorum_and_data_loss() -> Result<()> {
    let _slot = slot::take();
    let [first, second, third] = EtcdServer::start_three(&[]).await?;
    let endpoints = [&first, &second, &third].map(EtcdServer::endpoint).join(",");
    let fleet =
        Fleet::builder(BINARY).external_etcd(&["--etcd", &endpoints]).seed(71).start(2).await?;
    let (mut member, mut others) = (first, [second, third]);
    fleet.deploy(&rules(&fleet, 1)?, "1.0.0").await?;

    for other in &mut others {
        if other.is_leader().await? {
            std::mem::swap(&mut member, other);
        }
    }
    ensure!(member.is_leader().await?, "etcd has no leader");
    member.stop().await?;
    fleet.deploy(&rules(&fleet, 2)?, "1.1.0").await?;
    fleet.assert_live(CHANNEL, "1.1.0").await?;

    // One member of three is not a quorum.
    others[0].stop().await?;
    let stderr = publish_error(&fleet, 1, &rules(&fleet, 3)?, "1.2.0", 6).await?;
    ensure!(stderr.contains("http://127.0.0.1:"), "no endpoint is named: {stderr}");
    for noise in ["transport", "grpc", "os error"] {
        ensure!(!stderr.contains(noise), "{stderr}");
    }
    fleet.assert_live(CHANNEL, "1.1.0").await?;
    let event = r#"{"topic":"test.event","payload":1}"#;
    fleet.agents[0].post("/v1/events", event).await?;
    tokio::try_join!(member.start_again(), others[0].start_again())?;
    fleet.deploy(&rules(&fleet, 3)?, "1.2.0").await?;

    // etcd loses its data, and a publisher immediately tries to reuse an old version number.
    for server in std::iter::once(&mut member).chain(&mut others) {
        server.lose_data().await?;
    }
    let [one, two] = &mut others;
    tokio::try_join!(member.start_again(), one.start_again(), two.start_again())?;
    for agent in [0, 1] {
        publish_error(&fleet, agent, &rules(&fleet, 4)?, "1.0.0", 7).await?;
    }
    fleet.assert_live(CHANNEL, "1.2.0").await?;
    fleet.deploy(&rules(&fleet, 4)?, "1.3.0").await?;
    fleet.assert_live(CHANNEL, "1.3.0").await?;
    let history = fleet.cli(0)?.json("history").await?;
    let newest = &history["generations"][0]["generation"];
    ensure!(newest == 4, "the generation was reset: {history:#}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn fleet_updates_etcd_restored_from_old_backup() -> Result<()> {
    let _slot = slot::take();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(72).start(2).await?;
    fleet.deploy(&rules(&fleet, 1)?, "1.0.0").await?;
    fleet.etcd()?.stop().await?;
    fleet.etcd()?.back_up().await?;
    fleet.etcd()?.start_again().await?;
    fleet.deploy(&rules(&fleet, 2)?, "1.1.0").await?;
    fleet.deploy(&rules(&fleet, 3)?, "1.2.0").await?;

    fleet.etcd()?.stop().await?;
    fleet.etcd()?.start_from_backup().await?;
    publish_error(&fleet, 1, &rules(&fleet, 4)?, "1.1.0", 7).await?;
    fleet.assert_live(CHANNEL, "1.2.0").await?;
    fleet.cli(1)?.ok(&["rollback", "--channel", CHANNEL, "--reason", "test"]).await?;
    fleet.assert_live(CHANNEL, "1.1.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn watch_reports_leaderless_member_and_recovers() -> Result<()> {
    let _slot = slot::take();
    let [mut first, mut second, third] = EtcdServer::start_three(&[]).await?;
    let store = Etcd::new(EtcdConfig::new(vec![third.endpoint()]))?;
    let revision = store.propose(CHANNEL, None, record(1, "x")).await?;
    let mut watch = store.watch();
    until_synced(&mut watch).await;
    tokio::try_join!(first.stop(), second.stop())?;
    let reason = until_unreachable(&mut watch).await;
    ensure!(reason.contains(&third.endpoint()) && reason.contains("no leader"), "{reason}");
    tokio::try_join!(first.start_again(), second.start_again())?;
    until_synced(&mut watch).await;

    // The revision to resume from is compacted while this watch is disconnected.
    let proxy = Proxy::start(third.address(), 7).await?;
    let proxied = Etcd::new(EtcdConfig::new(vec![format!("http://{}", proxy.address())]))?;
    let mut proxied = proxied.watch();
    until_synced(&mut proxied).await;
    proxy.pause();
    proxy.cut_all();
    until_unreachable(&mut proxied).await;
    let revision = store.propose(CHANNEL, Some(revision), record(2, "x")).await?;
    store.propose(CHANNEL, Some(revision), record(3, "x")).await?;
    first.compact().await?;
    proxy.resume();
    until_generation(&mut proxied, 3).await;
    until_generation(&mut watch, 3).await;
    Ok(())
}

/// Starts two proxies for one server, and returns them with their endpoints.
async fn two_endpoints(server: &EtcdServer) -> Result<([Proxy; 2], Vec<String>)> {
    let proxies =
        [Proxy::start(server.address(), 1).await?, Proxy::start(server.address(), 2).await?];
    let endpoints = proxies.each_ref().map(|proxy| format!("http://{}", proxy.address()));
    Ok((proxies, endpoints.into()))
}

/// Returns the only proxy that has accepted a connection.
fn active_proxy(proxies: &[Proxy; 2]) -> Result<&Proxy> {
    let used: Vec<_> = proxies.iter().filter(|proxy| proxy.accepted_count() > 0).collect();
    ensure!(used.len() == 1, "{} endpoints were used", used.len());
    Ok(used[0])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn unresponsive_endpoint_delays_only_one_request() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let (proxies, endpoints) = two_endpoints(&server).await?;
    let store = Etcd::new(EtcdConfig {
        // If every other one of the thirty requests hit this timeout, the test would time out.
        attempt_timeout: Duration::from_secs(3),
        request_timeout: Duration::from_secs(10),
        ..EtcdConfig::new(endpoints)
    })?;
    store.register_version(version("hunt", "1.0.0", b"a")).await?;
    active_proxy(&proxies)?.pause();
    with_timeout("thirty requests with a hung endpoint", async {
        for patch in 1..=30 {
            store.register_version(version("hunt", &format!("1.0.{patch}"), b"a")).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn idle_watch_stays_connected_and_fails_over_silently() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start().await?;
    let (proxies, endpoints) = two_endpoints(&server).await?;
    let mut watch = Etcd::new(EtcdConfig::new(endpoints))?.watch();
    until_synced(&mut watch).await;
    // etcd closes a connection after three keepalive pings that come too early.
    let event = timeout(Duration::from_secs(16), watch.next()).await;
    ensure!(event.is_err(), "{event:?}");

    // The current endpoint fails, and the other is still available.
    let failed = active_proxy(&proxies)?;
    failed.pause();
    failed.cut_all();
    let event = with_timeout("the other endpoint", watch.next()).await;
    ensure!(event == Some(WatchEvent::Synced { restored: false }), "{event:?}");
    Ok(())
}

/// Enables authentication with two users: `root`, and `cairn` with an agent's permissions.
async fn add_users(raw: &mut Client, password: &str) -> Result<()> {
    raw.role_add("cairn").await?;
    let permission = Permission::read_write("/cairn/v1/").with_prefix();
    raw.role_grant_permission("cairn", permission).await?;
    raw.role_add("root").await?;
    for user in ["root", "cairn"] {
        raw.user_add(user, password, None).await?;
        raw.user_grant_role(user, user).await?;
    }
    raw.auth_enable().await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn auth_tokens_are_renewed() -> Result<()> {
    let _slot = slot::take();
    let files = tempfile::tempdir()?;
    let path = |name: &str| files.path().join(name);
    std::fs::write(path("token.key"), "only this etcd knows it")?;
    let key = path("token.key").display().to_string();
    let tokens = format!("jwt,priv-key={key},sign-method=HS256,ttl=1s");
    let server = EtcdServer::start_with(&["--auth-token", &tokens, "--bcrypt-cost", "4"]).await?;
    std::fs::write(path("password"), "first\n")?;
    let store = Etcd::new(EtcdConfig {
        user: Some("cairn".to_owned()),
        password_file: Some(path("password")),
        ..EtcdConfig::new(vec![server.endpoint()])
    })?;

    // The client has credentials before etcd requires them.
    let mut revision = store.propose(CHANNEL, None, record(1, "x")).await?;
    let mut watch = store.watch();
    let mut campaign = store.campaign("one".to_owned());
    until_generation(&mut watch, 1).await;
    add_users(&mut server.client().await?, "first").await?;
    revision = store.propose(CHANNEL, Some(revision), record(2, "x")).await?;
    until_generation(&mut watch, 2).await;

    // After a change of roles, etcd rejects all earlier tokens as an invalid argument.
    let options = ConnectOptions::new().with_user("root", "first");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    root.role_add("another").await?;
    revision = store.propose(CHANNEL, Some(revision), record(3, "x")).await?;
    until_generation(&mut watch, 3).await;

    // Wait until the current tokens expire.
    let options = ConnectOptions::new().with_user("root", "first");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    with_timeout("an expired token", async { while root.get("any", None).await.is_ok() {} }).await;
    revision = store.propose(CHANNEL, Some(revision), record(4, "x")).await?;
    until_generation(&mut watch, 4).await;

    // Change the password in both etcd and the file.
    std::fs::write(path("password"), "second\n")?;
    let options = ConnectOptions::new().with_user("root", "first");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    root.user_change_password("cairn", "second").await?;
    store.propose(CHANNEL, Some(revision), record(5, "x")).await?;
    until_generation(&mut watch, 5).await;
    until(&mut campaign, "elected", |event| {
        matches!(event, Leadership::Leader { .. }).then_some(())
    })
    .await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn refused_registration_is_retried() -> Result<()> {
    let _slot = slot::take();
    let server = EtcdServer::start_with(&["--bcrypt-cost", "4"]).await?;
    let mut raw = server.client().await?;
    add_users(&mut raw, "secret").await?;
    let client = |user: &str, prefix: &str| {
        Etcd::new(EtcdConfig {
            prefix: prefix.to_owned(),
            user: Some(user.to_owned()),
            password: Some("secret".to_owned().into()),
            ..EtcdConfig::new(vec![server.endpoint()])
        })
    };
    let node = NodeRecord { id: NodeId([1; 16]), name: "a".to_owned(), addr: "a:1".to_owned() };
    let _registration = client("cairn", "/other")?.register_node(node.clone()).await?;
    let watcher = client("root", "/other")?;
    ensure!(watcher.nodes().await?.is_empty(), "the registration was not refused");

    let options = ConnectOptions::new().with_user("root", "secret");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    let permission = Permission::read_write("/other/v1/").with_prefix();
    root.role_grant_permission("cairn", permission).await?;
    let registered = WatchEvent::Node(node);
    until(&mut watcher.watch(), "the node", |event| (event == registered).then_some(())).await;
    Ok(())
}

/// A test certificate authority that issues PEM files.
struct Ca {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

impl Ca {
    fn new() -> Result<Ca> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key)?.pem();
        Ok(Ca { issuer: Issuer::new(params, key), certificate })
    }

    /// Writes a certificate for 127.0.0.1 and its key.
    fn issue(&self, certificate: &Path, key: &Path) -> Result<()> {
        let key_pair = KeyPair::generate()?;
        let params = CertificateParams::new(vec!["127.0.0.1".to_owned()])?;
        std::fs::write(certificate, params.signed_by(&key_pair, &self.issuer)?.pem())?;
        std::fs::write(key, key_pair.serialize_pem())?;
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn client_certificates_are_reloaded() -> Result<()> {
    let _slot = slot::take();
    let files = tempfile::tempdir()?;
    let path = |name: &str| files.path().join(name);
    let text = |name: &str| path(name).display().to_string();
    let (trusted, untrusted) = (Ca::new()?, Ca::new()?);
    std::fs::write(path("ca.pem"), &trusted.certificate)?;
    trusted.issue(&path("etcd.pem"), &path("etcd.key"))?;
    let [ca, certificate, key] = ["ca.pem", "etcd.pem", "etcd.key"].map(text);
    let arguments = ["--cert-file", &certificate, "--key-file", &key, "--trusted-ca-file", &ca];
    let server =
        EtcdServer::start_with(&[&arguments[..], &["--client-cert-auth"]].concat()).await?;

    untrusted.issue(&path("own.pem"), &path("own.key"))?;
    let store: Arc<Etcd> = Etcd::new(EtcdConfig {
        ca_file: Some(path("ca.pem")),
        cert_file: Some(path("own.pem")),
        key_file: Some(path("own.key")),
        request_timeout: Duration::from_secs(1),
        ..EtcdConfig::new(vec![server.secure_endpoint()])
    })?;
    let result = store.channel(CHANNEL).await;
    ensure!(matches!(result, Err(CoordinatorError::Unreachable { .. })), "{result:?}");
    trusted.issue(&path("own.pem"), &path("own.key"))?;
    store.propose(CHANNEL, None, record(1, "x")).await?;
    Ok(())
}
