//! What happens to real etcds of three members, and to backups of them: agents serve through all of it, no
//! version gets a second content, and everything goes on without hands.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use cairn::coordinator::conformance::{generation_of, record, until, version, with_timeout};
use cairn::coordinator::etcd::{Etcd, EtcdConfig};
use cairn::coordinator::{Coordinator, CoordinatorError, Leadership, NodeRecord, WatchEvent};
use cairn_chaos::proxy::Proxy;
use cairn_gossip::NodeId;
use cairn_harness::deadline;
use cairn_tests::etcd::EtcdServer;
use cairn_tests::fleet::{CHANNEL, Fleet};
use etcd_client::{Client, ConnectOptions, Permission};
use futures::StreamExt;
use futures::stream::BoxStream;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use tokio::time::timeout;

use crate::BINARY;

type Watch = BoxStream<'static, WatchEvent>;

async fn until_generation(watch: &mut Watch, wanted: u64) {
    until(watch, &format!("generation {wanted}"), |event| match event {
        WatchEvent::Channel { record, .. } => (generation_of(&record) == wanted).then_some(()),
        _ => None,
    })
    .await;
}

/// Why the watch has no etcd.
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

/// A rule set whose content is told apart by `coins`.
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

/// Publishing these rules as `version` ends with this exit code. Returns what it says.
async fn refused(
    fleet: &Fleet,
    through: usize,
    rules: &Path,
    version: &str,
    code: i32,
) -> Result<String> {
    fleet.cli(through)?.arg("publish").arg(rules).stderr(code, &["--version", version]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_fleet_outlives_the_leader_the_quorum_and_the_data_of_its_etcd() -> Result<()> {
    let _serial = deadline::lock();
    let [first, second, third] = EtcdServer::start_three(&[]).await?;
    let endpoints = [&first, &second, &third].map(EtcdServer::endpoint).join(",");
    let fleet =
        Fleet::builder(BINARY).external_etcd(&["--etcd", &endpoints]).seed(71).start(2).await?;
    let (mut member, mut others) = (first, [second, third]);
    fleet.deploy(&rules(&fleet, 1)?, "1.0.0").await?;

    for other in &mut others {
        if other.leads().await? {
            std::mem::swap(&mut member, other);
        }
    }
    ensure!(member.leads().await?, "no member leads");
    member.stop().await?;
    fleet.deploy(&rules(&fleet, 2)?, "1.1.0").await?;
    fleet.assert_live(CHANNEL, "1.1.0").await?;

    // One of three is no quorum.
    others[0].stop().await?;
    let said = refused(&fleet, 1, &rules(&fleet, 3)?, "1.2.0", 6).await?;
    ensure!(said.contains("http://127.0.0.1:"), "no endpoint is named: {said}");
    for noise in ["transport", "grpc", "os error"] {
        ensure!(!said.contains(noise), "{said}");
    }
    fleet.assert_live(CHANNEL, "1.1.0").await?;
    let event = r#"{"topic":"test.event","payload":1}"#;
    fleet.agents[0].post("/v1/events", event).await?;
    tokio::try_join!(member.start_again(), others[0].start_again())?;
    fleet.deploy(&rules(&fleet, 3)?, "1.2.0").await?;

    // Its data is gone. Somebody takes an old number at that very moment.
    for server in std::iter::once(&mut member).chain(&mut others) {
        server.lose_data().await?;
    }
    let [one, two] = &mut others;
    tokio::try_join!(member.start_again(), one.start_again(), two.start_again())?;
    for through in [0, 1] {
        refused(&fleet, through, &rules(&fleet, 4)?, "1.0.0", 7).await?;
    }
    fleet.assert_live(CHANNEL, "1.2.0").await?;
    fleet.deploy(&rules(&fleet, 4)?, "1.3.0").await?;
    fleet.assert_live(CHANNEL, "1.3.0").await?;
    let history = fleet.cli(0)?.json("history").await?;
    let newest = &history["generations"][0]["generation"];
    ensure!(newest == 4, "the generations began anew: {history:#}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_fleet_tells_an_etcd_from_last_week_what_happened_since() -> Result<()> {
    let _serial = deadline::lock();
    let mut fleet = Fleet::builder(BINARY).etcd(&[]).seed(72).start(2).await?;
    fleet.deploy(&rules(&fleet, 1)?, "1.0.0").await?;
    fleet.etcd()?.stop().await?;
    fleet.etcd()?.back_up().await?;
    fleet.etcd()?.start_again().await?;
    fleet.deploy(&rules(&fleet, 2)?, "1.1.0").await?;
    fleet.deploy(&rules(&fleet, 3)?, "1.2.0").await?;

    fleet.etcd()?.stop().await?;
    fleet.etcd()?.start_from_backup().await?;
    refused(&fleet, 1, &rules(&fleet, 4)?, "1.1.0", 7).await?;
    fleet.assert_live(CHANNEL, "1.2.0").await?;
    fleet.cli(1)?.ok(&["rollback", "--channel", CHANNEL, "--reason", "test"]).await?;
    fleet.assert_live(CHANNEL, "1.1.0").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_watch_on_a_member_without_a_leader_says_so_and_goes_on_later() -> Result<()> {
    let _serial = deadline::lock();
    let [mut first, mut second, third] = EtcdServer::start_three(&[]).await?;
    let store = Etcd::new(EtcdConfig::new(vec![third.endpoint()]))?;
    let at = store.propose(CHANNEL, None, record(1, "x")).await?;
    let mut watch = store.watch();
    until_synced(&mut watch).await;
    tokio::try_join!(first.stop(), second.stop())?;
    let reason = until_unreachable(&mut watch).await;
    ensure!(reason.contains(&third.endpoint()) && reason.contains("no leader"), "{reason}");
    tokio::try_join!(first.start_again(), second.start_again())?;
    until_synced(&mut watch).await;

    // What it would go on from is compacted away before it is back.
    let proxy = Proxy::start(third.address(), 7).await?;
    let behind = Etcd::new(EtcdConfig::new(vec![format!("http://{}", proxy.address())]))?;
    let mut behind = behind.watch();
    until_synced(&mut behind).await;
    proxy.pause();
    proxy.cut_all();
    until_unreachable(&mut behind).await;
    let at = store.propose(CHANNEL, Some(at), record(2, "x")).await?;
    store.propose(CHANNEL, Some(at), record(3, "x")).await?;
    first.compact().await?;
    proxy.resume();
    until_generation(&mut behind, 3).await;
    until_generation(&mut watch, 3).await;
    Ok(())
}

/// Two endpoints that lead to one server.
async fn two_ways(server: &EtcdServer) -> Result<([Proxy; 2], Vec<String>)> {
    let proxies =
        [Proxy::start(server.address(), 1).await?, Proxy::start(server.address(), 2).await?];
    let endpoints = proxies.each_ref().map(|proxy| format!("http://{}", proxy.address()));
    Ok((proxies, endpoints.into()))
}

/// The one of them that was ever used.
fn used(proxies: &[Proxy; 2]) -> Result<&Proxy> {
    let used: Vec<_> = proxies.iter().filter(|proxy| proxy.accepted_count() > 0).collect();
    ensure!(used.len() == 1, "{} endpoints were used", used.len());
    Ok(used[0])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_silent_endpoint_costs_one_request_its_patience_and_no_other() -> Result<()> {
    let _serial = deadline::lock();
    let server = EtcdServer::start().await?;
    let (proxies, endpoints) = two_ways(&server).await?;
    let store = Etcd::new(EtcdConfig {
        // Thirty requests of which every second one waited so long would end after the test.
        attempt_timeout: Duration::from_secs(3),
        request_timeout: Duration::from_secs(10),
        ..EtcdConfig::new(endpoints)
    })?;
    store.register_version(version("hunt", "1.0.0", b"a")).await?;
    used(&proxies)?.pause();
    with_timeout("thirty requests beside a silent endpoint", async {
        for patch in 1..=30 {
            store.register_version(version("hunt", &format!("1.0.{patch}"), b"a")).await?;
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_quiet_watch_is_left_alone_by_etcd_and_moves_on_without_alarm() -> Result<()> {
    let _serial = deadline::lock();
    let server = EtcdServer::start().await?;
    let (proxies, endpoints) = two_ways(&server).await?;
    let mut watch = Etcd::new(EtcdConfig::new(endpoints))?.watch();
    until_synced(&mut watch).await;
    // It hangs up at the third ping that comes too early.
    let told = timeout(Duration::from_secs(16), watch.next()).await;
    ensure!(told.is_err(), "{told:?}");

    // Where it was is gone, and the other endpoint answers.
    let gone = used(&proxies)?;
    gone.pause();
    gone.cut_all();
    let told = with_timeout("the other endpoint", watch.next()).await;
    ensure!(told == Some(WatchEvent::Synced { restored: false }), "{told:?}");
    Ok(())
}

/// A user `cairn` who may do what agents do, with this password, and `root`.
async fn add_users(raw: &mut Client, password: &str) -> Result<()> {
    raw.role_add("cairn").await?;
    let below = Permission::read_write("/cairn/v1/").with_prefix();
    raw.role_grant_permission("cairn", below).await?;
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
async fn logins_renew_themselves() -> Result<()> {
    let _serial = deadline::lock();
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

    // The agents have their user before etcd asks for one.
    let mut at = store.propose(CHANNEL, None, record(1, "x")).await?;
    let mut watch = store.watch();
    let mut campaign = store.campaign("one".to_owned());
    until_generation(&mut watch, 1).await;
    add_users(&mut server.client().await?, "first").await?;
    at = store.propose(CHANNEL, Some(at), record(2, "x")).await?;
    until_generation(&mut watch, 2).await;

    // The users change: every login from before is refused, as an invalid argument.
    let options = ConnectOptions::new().with_user("root", "first");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    root.role_add("another").await?;
    at = store.propose(CHANNEL, Some(at), record(3, "x")).await?;
    until_generation(&mut watch, 3).await;

    // Time passes: logins of now are refused.
    let options = ConnectOptions::new().with_user("root", "first");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    with_timeout("an expired login", async { while root.get("any", None).await.is_ok() {} }).await;
    at = store.propose(CHANNEL, Some(at), record(4, "x")).await?;
    until_generation(&mut watch, 4).await;

    // The password is changed, in the file too.
    std::fs::write(path("password"), "second\n")?;
    let options = ConnectOptions::new().with_user("root", "first");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    root.user_change_password("cairn", "second").await?;
    store.propose(CHANNEL, Some(at), record(5, "x")).await?;
    until_generation(&mut watch, 5).await;
    until(&mut campaign, "leads", |event| matches!(event, Leadership::Leader { .. }).then_some(()))
        .await;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn a_registration_that_was_refused_is_tried_again() -> Result<()> {
    let _serial = deadline::lock();
    let server = EtcdServer::start_with(&["--bcrypt-cost", "4"]).await?;
    let mut raw = server.client().await?;
    add_users(&mut raw, "secret").await?;
    let with = |user: &str, prefix: &str| {
        Etcd::new(EtcdConfig {
            prefix: prefix.to_owned(),
            user: Some(user.to_owned()),
            password: Some("secret".to_owned().into()),
            ..EtcdConfig::new(vec![server.endpoint()])
        })
    };
    let node = NodeRecord { id: NodeId([1; 16]), name: "a".to_owned(), addr: "a:1".to_owned() };
    let _registration = with("cairn", "/other")?.register_node(node.clone()).await?;
    let watcher = with("root", "/other")?;
    ensure!(watcher.nodes().await?.is_empty(), "it was not refused");

    let options = ConnectOptions::new().with_user("root", "secret");
    let mut root = Client::connect([server.endpoint()], Some(options)).await?;
    let below = Permission::read_write("/other/v1/").with_prefix();
    root.role_grant_permission("cairn", below).await?;
    let registered = WatchEvent::Node(node);
    until(&mut watcher.watch(), "the node", |event| (event == registered).then_some(())).await;
    Ok(())
}

/// An authority and what it signed, as PEM files.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    certificate: String,
}

impl Authority {
    fn new() -> Result<Authority> {
        let key = KeyPair::generate()?;
        let mut params = CertificateParams::new(Vec::new())?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let certificate = params.self_signed(&key)?.pem();
        Ok(Authority { issuer: Issuer::new(params, key), certificate })
    }

    /// Writes a certificate for 127.0.0.1 and its key.
    fn certify(&self, certificate: &Path, key: &Path) -> Result<()> {
        let own = KeyPair::generate()?;
        let signed = CertificateParams::new(vec!["127.0.0.1".to_owned()])?;
        std::fs::write(certificate, signed.signed_by(&own, &self.issuer)?.pem())?;
        std::fs::write(key, own.serialize_pem())?;
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn certificates_for_etcd_are_read_again() -> Result<()> {
    let _serial = deadline::lock();
    let files = tempfile::tempdir()?;
    let path = |name: &str| files.path().join(name);
    let text = |name: &str| path(name).display().to_string();
    let (authority, stranger) = (Authority::new()?, Authority::new()?);
    std::fs::write(path("ca.pem"), &authority.certificate)?;
    authority.certify(&path("etcd.pem"), &path("etcd.key"))?;
    let [ca, certificate, key] = ["ca.pem", "etcd.pem", "etcd.key"].map(text);
    let arguments = ["--cert-file", &certificate, "--key-file", &key, "--trusted-ca-file", &ca];
    let server =
        EtcdServer::start_with(&[&arguments[..], &["--client-cert-auth"]].concat()).await?;

    stranger.certify(&path("own.pem"), &path("own.key"))?;
    let store: Arc<Etcd> = Etcd::new(EtcdConfig {
        ca_file: Some(path("ca.pem")),
        cert_file: Some(path("own.pem")),
        key_file: Some(path("own.key")),
        request_timeout: Duration::from_secs(1),
        ..EtcdConfig::new(vec![server.secure_endpoint()])
    })?;
    let unknown = store.channel(CHANNEL).await;
    ensure!(matches!(unknown, Err(CoordinatorError::Unreachable { .. })), "{unknown:?}");
    authority.certify(&path("own.pem"), &path("own.key"))?;
    store.propose(CHANNEL, None, record(1, "x")).await?;
    Ok(())
}
