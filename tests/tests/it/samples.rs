//! The stored data of every release since 0.6 opens whole: the binary under test gives the responses that the
//! release itself gave. `tests/samples/README.md` describes the samples.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};
use cairn_fixtures::proxy::Proxy;
use cairn_harness::{eventually, exit, http, slot};
use cairn_tests::agent::Agent;
use cairn_tests::check::{assert_contains, items};
use cairn_tests::fleet::{Fleet, Node, Role};
use cairn_tests::sample;
use cairn_trust::directory;
use cairn_trust::identity::Verifier;
use cairn_trust::token::{self, TokenRole};
use cairn_types::release::Release;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::BINARY;
use crate::released_control::assert_includes;

const PROD: &str = "hunt/prod";
/// The channel with the paused rollout.
const STAGE: &str = "hunt/stage";
/// The first release whose sample `release.sh` wrote.
const FIRST: &str = "0.6.0";
const CONCURRENT_SAMPLES: usize = 3;

/// `expected.json`.
#[derive(Deserialize)]
struct Expected {
    embedded: Vec<Exchange>,
    etcd: Vec<Exchange>,
    /// Only the controller's write-ahead log has the last ones.
    events: Vec<Value>,
    /// The position after the first event.
    cursor: String,
    /// The id of the event with the idempotency key `retried`.
    retried: String,
    /// Seconds since 1970.
    token_issued: u64,
    contexts: Value,
}

#[derive(Deserialize)]
struct Exchange {
    agent: String,
    path: String,
    /// Empty for a GET request.
    body: String,
    response: Value,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_of_every_release_open_whole() -> Result<()> {
    let _slot = slot::take();
    for_each_sample(open_directories).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs etcd"]
async fn etcd_values_of_every_release_restore_a_fleet() -> Result<()> {
    let _slot = slot::take();
    for_each_sample(restore_from_etcd).await
}

async fn for_each_sample(check: impl AsyncFn(&str, &Expected) -> Result<()>) -> Result<()> {
    let mut releases = Vec::new();
    for entry in fs::read_dir(sample::folder(""))? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        if Release::parse(&name) >= Release::parse(FIRST) {
            releases.push(name);
        }
    }
    ensure!(
        releases.iter().any(|name| Release::parse(name) == Some(Release::PREVIOUS)),
        "the previous release has no sample: run tests/samples/release.sh with its binary"
    );
    let checks = stream::iter(&releases).map(async |release| {
        let outcome = check(release, &sample::expected(release)?).await;
        outcome.with_context(|| format!("the sample of {release}"))
    });
    checks.buffer_unordered(CONCURRENT_SAMPLES).try_collect().await
}

async fn open_directories(release: &str, expected: &Expected) -> Result<()> {
    let mut fleet = Fleet::builder(BINARY).directory(sample::unpack(release)?).build().await?;
    let node = |role, name| Node::new(role, &[PROD, STAGE]).name(name).trust("trust");
    let files = format!("CAIRN_FILES={}", fleet.path("files").display());
    let alpha = fleet.prepare(node(Role::Controller, "alpha")).await?;
    let beta = fleet.prepare(node(Role::SeedsOnly, "beta").settings(&[&files])).await?;
    // No seed answers, so the agents meet only through their stored peers.
    let nowhere = Proxy::start(None, 0).await?;
    fleet.agents[beta].set_seeds(vec![nowhere.address()]);
    move_peer(&fleet.agents[alpha], &fleet.agents[beta])?;
    move_peer(&fleet.agents[beta], &fleet.agents[alpha])?;

    // Without a controller, beta has only its own disk.
    for agent in [beta, alpha] {
        fleet.agents[agent].start().await?;
        check_responses(&fleet.agents[agent], &expected.embedded).await?;
    }
    fleet.await_membership().await?;
    check_events(&fleet.agents[alpha], &fleet.agents[beta], expected).await?;
    check_operator_files(&fleet, expected).await?;

    let stage = fleet.cli(alpha)?.channel(STAGE);
    stage.ok("rollout resume --reason test").await?;
    stage.ok("rollout status --watch").await?;
    fleet.await_live(STAGE, "1.5.0").await?;
    check_decisions_hold(&fleet, "").await?;
    let rendered = fs::read_to_string(fleet.path("files/hunt/prod/current/config/server.cfg"))?;
    assert_contains(&rendered, &[r#"name "beta" coins 100"#])?;
    check_logs(&fleet)
}

/// The controller has no state directory.
async fn restore_from_etcd(release: &str, expected: &Expected) -> Result<()> {
    let builder = Fleet::builder(BINARY).etcd(&[]).directory(sample::unpack(release)?);
    let mut fleet = builder.build().await?;
    sample::load_etcd(&fleet, &fleet.path("etcd.txt")).await?;
    let node = Node::new(Role::Controller, &[PROD]).name("gamma").trust("etcd/trust");
    let gamma = fleet.prepare(node).await?;
    fleet.start(gamma).await?;
    check_responses(&fleet.agents[gamma], &expected.etcd).await?;
    check_decisions_hold(&fleet, "etcd/").await?;
    check_logs(&fleet)
}

/// Replaces the address in the agent's stored peers, because any process may have that port by now.
fn move_peer(agent: &Agent, peer: &Agent) -> Result<()> {
    let file = agent.state().join("peers");
    // An agent of 0.6 does not store its seeds.
    if !file.exists() {
        return Ok(());
    }
    let moved = |line: &str| match line.split_once(' ') {
        Some((node, _)) => format!("{node} {}\n", peer.gossip()),
        None => format!("{line}\n"),
    };
    Ok(fs::write(&file, String::from_iter(fs::read_to_string(&file)?.lines().map(moved)))?)
}

async fn check_responses(agent: &Agent, exchanges: &[Exchange]) -> Result<()> {
    let own = Vec::from_iter(exchanges.iter().filter(|exchange| exchange.agent == agent.name()));
    ensure!(!own.is_empty(), "no responses of {}", agent.name());
    for Exchange { path, body, response, .. } in own {
        let matches = eventually(async || {
            let found = match body.as_str() {
                "" => agent.get(path).await?,
                body => agent.post(path, body).await?,
            };
            assert_includes(&found, response)
        });
        matches.await.with_context(|| format!("{path} at {}", agent.name()))?;
    }
    Ok(())
}

/// Checks the event logs, the stored and the saved cursors, and both kinds of keys.
async fn check_events(alpha: &Agent, beta: &Agent, expected: &Expected) -> Result<()> {
    let mut unread = expected.events[1..].to_vec();
    await_unread(alpha, "all", &expected.events).await?;
    await_unread(alpha, &format!("new&cursor={}", expected.cursor), &unread).await?;

    let retry = json!({"topic": "sample", "payload": "retried"}).to_string();
    let key = [("idempotency-key", "retried")];
    let response = http::send(alpha.api()?, "POST", "/v1/events", &key, retry).await?.ok()?;
    assert_includes(&response, &json!({"id": expected.retried, "repeated": true}))?;
    let duplicate = json!({"topic": "sample", "key": {"scope": "night", "n": 1}});
    alpha.post("/v1/events", duplicate).await?;
    let last = alpha.post("/v1/events", json!({"topic": "sample"})).await?;
    unread.push(json!({"id": last["id"]}));
    await_unread(beta, "half", &unread).await
}

/// Waits until a consumer has exactly these events ahead of it.
async fn await_unread(agent: &Agent, consumer: &str, events: &[Value]) -> Result<()> {
    let by_id = |events: &[Value]| {
        let mut events = events.to_vec();
        events.sort_by_key(|event| event["id"].to_string());
        Value::from(events)
    };
    let path = format!("/v1/events?topics=sample&wait=1s&consumer={consumer}");
    let arrived = eventually(async || {
        let page = agent.get(&path).await?;
        ensure!(page["gap"].is_null(), "a gap: {page}");
        assert_includes(&by_id(items(&page["events"])), &by_id(events))
    });
    arrived.await.with_context(|| format!("{path} at {}", agent.name()))
}

/// Checks the key directory, the contexts, the join string and the token.
async fn check_operator_files(fleet: &Fleet, expected: &Expected) -> Result<()> {
    let cli = fleet.offline_cli();
    assert_contains(&cli.ok("keys show keys").await?, &["alice", "team"])?;
    // This reads `fleet.json`.
    cli.ok("setup --reissue --keys keys --join-file reissued.join").await?;
    let listed = cli.env("CAIRN_CONTEXTS", "contexts.toml").json("context list").await?;
    assert_includes(&listed["contexts"], &expected.contexts)?;

    let user = fs::metadata(fleet.path("keys"))?.uid();
    cli.ok(&format!("join cairn.join --no-check --config host/cairn.toml --user {user}")).await?;
    for file in ["root.pub", "cluster.key"] {
        let read = |directory| fs::read(fleet.path(directory).join(file));
        ensure!(read("host/trust")? == read("keys")?, "the join string has another {file}");
    }

    let verifier = Verifier::new(directory::open_with(&fleet.path("keys"), None)?);
    let text = fs::read_to_string(fleet.path("token.jwt"))?;
    let valid_at = UNIX_EPOCH + Duration::from_secs(expected.token_issued + 60);
    let role = token::check(text.trim(), &verifier, valid_at).map(|grant| grant.role);
    ensure!(role == Ok(TokenRole::Publisher), "the token gives {role:?}");
    Ok(())
}

/// Checks the revocation, the quarantine and the content of the oldest version. The keys are in `folder`.
async fn check_decisions_hold(fleet: &Fleet, folder: &str) -> Result<()> {
    let cli = |keys| fleet.cli(0).map(|cli| cli.channel(PROD).keys(format!("{folder}{keys}")));
    let refusal = cli("alice")?.stderr(exit::USAGE, "rollback --to 1.0.0 --reason test").await?;
    assert_contains(&refusal, &["revoked"])?;
    let refusal = cli("keys")?.stderr(exit::USAGE, "rollout 1.4.0 --reason test").await?;
    assert_contains(&refusal, &["--override"])?;
    cli("keys")?.ok("rollback --to 1.0.0 --reason test").await?;
    fleet.await_live(PROD, "1.0.0").await
}

/// An agent starts despite some files that it cannot read, and only logs them.
fn check_logs(fleet: &Fleet) -> Result<()> {
    for agent in fleet.running() {
        for line in fleet.log(agent)?.lines() {
            let words = [" ERROR ", "damaged", "corrupt", "unreadable"];
            ensure!(!words.iter().any(|word| line.contains(word)), "{line}");
        }
    }
    Ok(())
}
