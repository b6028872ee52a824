//! The `edge` benchmark: latency and traffic of real processes in three emulated regions.
//!
//! The controller is in the first region. A command must reach the farthest host and hear back, so its physical
//! limit is one round trip. An event's limit is half of that.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_fixtures::check::{items, until};
use cairn_fixtures::fleet::CHANNEL;
use cairn_fixtures::shutdown::run_until_signal;
use cairn_harness::{Cli, http};
use futures::future::try_join_all;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use tokio::time::{Instant, sleep};

use crate::fleet::Fleet;
use crate::game::Version;
use crate::game::rules::{self, RULE};
use crate::host::Host;
use crate::network::relay;
use crate::scenario::Scenario;
use crate::testbed::KEYS;

/// The round trip between the controller and the farthest region.
const RTT: Duration = Duration::from_millis(250);
const REMOTE_REGIONS_COUNT: f64 = 2.0;
const ROUNDS: u32 = 7;
/// The time in which nodes choose their neighbors and measure round trips.
const SETTLING: Duration = Duration::from_secs(20);
const LARGE_BYTES: u64 = 8 << 20;
/// More than the lossy path carries while the kills are measured.
const LOSSY_BYTES: u64 = 4 << 20;

/// The results for one binary. Latencies are medians.
struct Figures {
    release: Duration,
    rollback: Duration,
    kill: Duration,
    event: Duration,
    copies: f64,
    slowest_kill_in_download: Duration,
}

struct Regions {
    fleet: Fleet,
    operator: Cli,
}

/// Measures `binary`, and the one that `CAIRN_RIVAL` names.
#[must_use]
pub fn main(binary: &Path) -> ExitCode {
    let result = if std::env::args().nth(1).is_some_and(|argument| argument == "relay") {
        relay::serve()
    } else {
        let runtime = tokio::runtime::Runtime::new().context("start the runtime");
        runtime.and_then(|runtime| runtime.block_on(run_until_signal(compare(binary))))
    };
    result
        .inspect_err(|error| eprintln!("error: {error:#}"))
        .map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

async fn compare(binary: &Path) -> Result<()> {
    let ours = measure(binary).await?;
    let rival = match std::env::var_os("CAIRN_RIVAL").map(PathBuf::from) {
        Some(rival) => Some((Cli::new(&rival).ok("--version").await?, measure(&rival).await?)),
        None => None,
    };
    let against = |figure: &dyn Fn(&Figures) -> f64| {
        rival.as_ref().map_or(String::new(), |(version, theirs)| {
            let version = version.split_whitespace().nth(1).unwrap_or_default();
            format!(" | {version} = {:.2}×", figure(theirs) / figure(&ours))
        })
    };
    let latency = |name: &str, limit: Duration, figure: fn(&Figures) -> Duration, budget: &str| {
        let (time, rival) = (figure(&ours), against(&|figures| figure(figures).as_secs_f64()));
        let ratio = time.div_duration_f64(limit);
        println!("figure: {name} | {} ms, {ratio:.1}× the limit{rival}{budget}", time.as_millis());
    };
    latency("publish and release", RTT, |figures| figures.release, "");
    latency("rollback", RTT, |figures| figures.rollback, " | 1.5× the limit");
    latency("kill", RTT, |figures| figures.kill, "");
    latency("event, at the last host", RTT / 2, |figures| figures.event, "");
    latency(
        "slowest kill during a download at 3 % loss",
        RTT,
        |figures| figures.slowest_kill_in_download,
        " | 2 s",
    );
    let rival = against(&|figures| figures.copies);
    println!(
        "figure: copies of a version of 8 MiB for each remote region | {:.2}{rival} | 1.5",
        ours.copies
    );
    Ok(())
}

async fn measure(binary: &Path) -> Result<Figures> {
    let regions = Regions::start(binary, 0).await?;
    let mut times = [(); 4].map(|()| Vec::new());
    for round in 1..=ROUNDS {
        let started = Instant::now();
        let version = regions.publish(round, 0).await?;
        regions.time(&format!("rollout {version}")).await?;
        times[0].push(started.elapsed());
        times[1].push(regions.time(&format!("rollback --from {version}")).await?);
        times[2].push(regions.time_kill().await?);
        times[3].push(regions.time_event(round).await?);
    }
    let [release, rollback, kill, event] = times.map(|mut times| {
        times.sort();
        times[times.len() / 2]
    });
    let before = regions.distant_bytes().await?;
    let version = regions.publish(ROUNDS + 1, LARGE_BYTES).await?;
    regions.time(&format!("rollout {version}")).await?;
    let copies = (regions.distant_bytes().await? - before) as f64
        / LARGE_BYTES as f64
        / REMOTE_REGIONS_COUNT;
    drop(regions);

    let regions = Regions::start(binary, 3).await?;
    let version = regions.publish(1, LOSSY_BYTES).await?;
    regions.operator.run(&format!("rollout {version} --reason benchmark --timeout 3s")).await?;
    let mut slowest_kill_in_download = Duration::ZERO;
    for _ in 0..ROUNDS {
        slowest_kill_in_download = slowest_kill_in_download.max(regions.time_kill().await?);
    }
    Ok(Figures { release, rollback, kill, event, copies, slowest_kill_in_download })
}

impl Regions {
    /// Starts four hosts in each region, of which the farthest loses this percentage of its packets.
    async fn start(binary: &Path, loss_percent: u8) -> Result<Regions> {
        let text = format!(
            "about = 'three regions'\ndeployment = 'embedded'\nhosts = 12\n\
             site = [{{ hosts = ['4', '5', '6', '7'], delay = '40ms' }},\
             {{ hosts = ['8', '9', '10', '11'], delay = '{}ms', loss = {loss_percent} }}]\n\
             load = {{ events = 1, publishers = 1, for = '1s' }}\ngame = [{{ reads = 'sdk' }}]",
            RTT.as_millis() / 2
        );
        let scenario = Scenario::parse("edge".to_owned(), &text)?;
        let world = scenario.world(&mut StdRng::seed_from_u64(0))?;
        // Games and load start only when a run supervises the fleet.
        let fleet = Fleet::start(&scenario, world, 0, binary, binary, &BTreeSet::new()).await?;
        let operator =
            fleet.host(0).cli().keys(KEYS).channel(CHANNEL).env("CAIRN_ACTOR", "benchmark");
        let regions = Regions { fleet, operator };
        let members_count = async || {
            Ok::<_, anyhow::Error>(items(&regions.fleet.host(0).status().await?["members"]).len())
        };
        until("every host has joined", async || {
            Ok(members_count().await? + 1 >= regions.fleet.hosts().len())
        })
        .await?;
        let version = regions.publish(0, 0).await?;
        regions.time(&format!("rollout {version}")).await?;
        sleep(SETTLING).await;
        Ok(regions)
    }

    async fn publish(&self, value: u32, size_bytes: u64) -> Result<Version> {
        let (version, folder) =
            (Version::harmless(value), self.fleet.testbed.path(format!("rules-{value}")));
        rules::write(&folder, version, size_bytes)?;
        self.operator
            .clone()
            .arg("publish")
            .arg(folder)
            .ok(&format!("--version {version}"))
            .await?;
        Ok(version)
    }

    /// Times a command, which returns once every host has confirmed it.
    async fn time(&self, command: &str) -> Result<Duration> {
        let started = Instant::now();
        self.operator.ok(&format!("{command} --reason benchmark --timeout 5m")).await?;
        Ok(started.elapsed())
    }

    async fn time_kill(&self) -> Result<Duration> {
        let time = self.time(&format!("kill {RULE}")).await?;
        self.time(&format!("unkill {RULE}")).await?;
        Ok(time)
    }

    /// Publishes an event at the controller, and waits until a consumer on every host has it.
    async fn time_event(&self, round: u32) -> Result<Duration> {
        let (hosts, path) = (
            &self.fleet.hosts()[1..],
            format!("/v1/events?consumer=round-{round}&topics=benchmark"),
        );
        try_join_all(hosts.iter().map(|host| host.get(&path))).await?;
        let api =
            self.fleet.host(0).api.borrow().clone().context("the controller is not running")?;
        let started = Instant::now();
        http::send(api, "POST", "/v1/events", &[], r#"{"topic": "benchmark", "payload": {}}"#)
            .await?
            .ok()?;
        let receive = async |host: &Host| {
            let page = host.get(&format!("{path}&wait=30s")).await?;
            ensure!(!items(&page["events"]).is_empty(), "host {} got no event", host.number);
            Ok(())
        };
        try_join_all(hosts.iter().map(receive)).await?;
        Ok(started.elapsed())
    }

    /// Returns the bytes, with headers, that have crossed between regions.
    async fn distant_bytes(&self) -> Result<u64> {
        let path = format!("/sys/class/net/{}/statistics/tx_bytes", relay::DEVICE);
        Ok(self.fleet.testbed.network.enter(None).ok(&["cat", &path]).await?.trim().parse()?)
    }
}
